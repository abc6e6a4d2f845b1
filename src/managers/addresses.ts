import type { Address } from '../domain/address.js';
import type { ClusterView } from '../domain/cluster/cluster.js';
import { describeError, PgcmError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';

interface Answer {
  readonly found: Address | PgcmError;
  readonly at: Milliseconds;
}

/**
 * A cached address expires after this time, and `refresh` then looks it up again. The time is long, because addresses
 * rarely change. Also, with some cluster managers each lookup spawns a process. So frequent lookups could slow down a
 * switchover while clients are waiting.
 */
const MAX_AGE: Milliseconds = 60_000;

/** How long a failed lookup is cached. */
const RETRY_AFTER: Milliseconds = 1_000;

/** Caches the addresses of the members. Only `refresh` updates an address that is already cached. */
export class Addresses {
  readonly #read: (member: string, signal: AbortSignal) => Promise<Address>;
  readonly #maxAge: Milliseconds;
  readonly #answers = new Map<string, Answer>();

  constructor(read: (member: string, signal: AbortSignal) => Promise<Address>, maxAge = MAX_AGE) {
    this.#read = read;
    this.#maxAge = maxAge;
  }

  /** Returns the cached addresses, and looks up the missing ones. A failed lookup is cached for RETRY_AFTER. */
  async of(members: readonly string[], signal: AbortSignal): Promise<ClusterView['addresses']> {
    const found = members.map(async (member) => {
      const last = this.#answers.get(member);
      const isUsable =
        last !== undefined && !isOlder(last, last.found instanceof PgcmError ? RETRY_AFTER : Infinity);
      return [member, isUsable ? last.found : await this.#ask(member, signal)] as const;
    });
    return new Map(await Promise.all(found));
  }

  /** Looks up missing and expired addresses. If a lookup fails, the last known address stays in the cache. */
  async refresh(members: readonly string[], signal: AbortSignal): Promise<void> {
    for (const gone of [...this.#answers.keys()].filter((name) => !members.includes(name))) {
      this.#answers.delete(gone);
    }
    const old = members.filter((member) => {
      const last = this.#answers.get(member);
      return last === undefined || last.found instanceof PgcmError || isOlder(last, this.#maxAge);
    });
    await Promise.all(old.map((member) => this.#ask(member, signal)));
  }

  async #ask(member: string, signal: AbortSignal): Promise<Address | PgcmError> {
    const at = monotonic();
    try {
      const found = await this.#read(member, signal);
      this.#answers.set(member, { found, at });
      return found;
    } catch (cause) {
      const found =
        cause instanceof PgcmError ? cause : new PgcmError('unavailable', describeError(cause), { cause });
      const last = this.#answers.get(member)?.found;
      if (!signal.aborted && (last === undefined || last instanceof PgcmError)) {
        this.#answers.set(member, { found, at });
      }
      return found;
    }
  }
}

function isOlder({ at }: Answer, age: Milliseconds): boolean {
  return monotonic() - at >= age;
}
