import type { Revision } from '../../../domain/routing/route.js';
import type { KeyValue } from './kv.js';
import type { Change } from './watch-stream.js';

/**
 * A local copy of some etcd keys. It is updated by reads and watches, whose results can arrive in any order. The result
 * with the highest revision wins, unless etcd was restored from a backup.
 */
export class KeyView {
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
   * There are two special results:
   * - `stale`: the read was ignored, because the watch has already delivered a newer state.
   * - `restored`: etcd was restored from a backup or recreated. The read is applied, even if its revision is lower.
   *
   * @param revision - The revision of the read.
   * @param before - The revision that this view had when the read began.
   * @param written - The revision of the last write that the caller completed before the read began.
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
   * Detects that etcd was restored from a backup. This view has seen every change up to revision `before`. So if the
   * read returns a key with a `modRevision` of at most `before`, this view must already have that version of the key.
   * If the view lacks that version, etcd was restored.
   *
   * This check works even if new writes since the restore have raised etcd's revision above `before`.
   * Comparing cluster IDs would not work, because a restore can keep the ID.
   */
  #contradicts(keys: readonly KeyValue[], before: Revision): boolean {
    // If the watch has updated this view during the read, the view may be newer than the read. The two can then differ
    // without a restore, so skip the check.
    if (this.#asOf !== before) return false;
    return keys.some((kv) => kv.modRevision <= before && !this.#has(kv));
  }

  #has({ key, modRevision, value }: KeyValue): boolean {
    const known = this.#keys.get(key);
    return known?.modRevision === modRevision && known.value.equals(value);
  }

  /** Applies the changes that are newer than this view. @returns whether there were any */
  apply(changes: readonly Change[]): boolean {
    // Save `#asOf`, because the loop advances it. All changes of a transaction share one revision. If the loop compared
    // each change with `#asOf` itself, it would apply only the first change of a transaction.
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
