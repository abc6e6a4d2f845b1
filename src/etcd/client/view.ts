import type { Revision } from '../../domain/route.js';
import type { KeyValue } from './kv.js';
import type { Change } from './watch-stream.js';

/**
 * A local copy of some etcd keys. It is updated by reads and watches, whose results can arrive in any order. The result
 * with the highest revision wins, unless etcd was restored from a backup.
 */
export class View {
  #asOf: Revision = -1n;
  #keys = new Map<string, KeyValue>();

  /** The etcd revision up to which this view is current. */
  get asOf(): Revision {
    return this.#asOf;
  }

  get keys(): readonly KeyValue[] {
    return [...this.#keys.values()];
  }

  /**
   * Replaces all keys with the result of a linearizable read.
   *
   * @param revision the revision of the read
   * @param before the revision that this view had when the read began
   * @param written the revision of the last write that etcd had confirmed before the read began
   * @returns `stale` if the read was ignored, because the watch has already delivered a newer state. Returns `restored`
   * if etcd was restored from a backup or recreated. In that case the read wins, even with a lower revision.
   */
  replace(
    keys: readonly KeyValue[],
    revision: Revision,
    before: Revision,
    written: Revision = 0n,
  ): 'changed' | 'same' | 'stale' | 'restored' {
    const isRestored = revision < before || revision < written || this.#contradicts(keys, before);
    if (!isRestored && revision < this.#asOf) return 'stale';
    const first = this.#asOf < 0n;
    const same = keys.length === this.#keys.size && keys.every((kv) => this.#has(kv));
    this.#asOf = revision;
    this.#keys = new Map(keys.map((kv) => [kv.key, kv]));
    if (isRestored) return 'restored';
    return same && !first ? 'same' : 'changed';
  }

  /**
   * Detects that etcd was restored from a backup. This view has seen every change up to revision `before`. So a key
   * that was last changed at or before that revision must be the same in the read and in this view. If it differs, etcd
   * was restored. This check works even if new writes since the restore have raised etcd's revision above `before`.
   * Comparing cluster IDs would not work, because a restore can keep the ID.
   */
  #contradicts(keys: readonly KeyValue[], before: Revision): boolean {
    // Skip the check if the watch has updated this view during the read. A difference would then prove nothing.
    if (this.#asOf !== before) return false;
    return keys.some((kv) => kv.modRevision <= before && !this.#has(kv));
  }

  #has({ key, modRevision, value }: KeyValue): boolean {
    const known = this.#keys.get(key);
    return known?.modRevision === modRevision && known.value.equals(value);
  }

  /** Applies the changes that are newer than this view. @returns whether there were any */
  apply(changes: readonly Change[]): boolean {
    // Compare with the value that `#asOf` had before the loop. All changes of a transaction share one revision, so
    // comparing with the updated value would skip all but the first change.
    const known = this.#asOf;
    let changed = false;
    for (const change of changes) {
      const revision = change.kind === 'put' ? change.kv.modRevision : change.modRevision;
      if (revision <= known) continue;
      changed = true;
      if (change.kind === 'put') this.#keys.set(change.kv.key, change.kv);
      else this.#keys.delete(change.key);
      // Advance only to the revision of this change. The header of the watch response also has a revision, but it can
      // be ahead of changes that the watch has not delivered yet.
      if (revision > this.#asOf) this.#asOf = revision;
    }
    return changed;
  }
}
