import { isSameHost, type Address } from '../../domain/address.js';
import { MEMBER_NAME, slotOf } from '../../domain/replication/entitlement.js';
import {
  hasDiverged,
  type ReplicationSnapshot,
  type Walsender,
} from '../../domain/replication/replication.js';
import type { Milliseconds } from '../../domain/time.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { backoffDelay } from '../../util/time/retry.js';

/** A connected standby that does not stream yet counts as gone if it has not advanced within this time. */
const ADVANCES_WITHIN: Milliseconds = 1_000;

/**
 * The maximum lag, in bytes, at which pgcm makes a standby synchronous and eligible for promotion. The lag must be
 * small, because commits stall until a new synchronous standby has caught up.
 */
const MAX_LAG = 16n * 1_024n ** 2n;

/** The backoff between attempts to make a standby synchronous. It is needed because each attempt stalls commits. */
const RETRY_BACKOFF = { min: 1_000, max: 30_000 } satisfies Record<string, Milliseconds>;

interface Failures {
  readonly walsender: number;
  readonly count: number;
  readonly notBefore: Milliseconds;
}

/** Tracks which standbys stream, and which of them can be added to the list of promotion candidates in etcd. */
export class Standbys {
  readonly #self: string;
  readonly #addressOf: (member: string) => Address | undefined;
  readonly #onRefused: (name: string, why: string) => void;
  readonly #catchingUp = new Map<string, { readonly flushed: bigint; readonly at: Milliseconds }>();
  readonly #failures = new Map<string, Failures>();
  readonly #refused = new LogOnce();

  /**
   * @param onRefused - This callback reports that a streaming standby was rejected as a promotion candidate. Repeated
   * rejections for the same reason are reported only once.
   */
  constructor(
    self: string,
    addressOf: (member: string) => Address | undefined,
    onRefused: (name: string, why: string) => void,
  ) {
    this.#self = self;
    this.#addressOf = addressOf;
    this.#onRefused = onRefused;
  }

  /**
   * The standbys among `names` that are streaming. A connected standby that is still catching up also counts, while it
   * advances. But commits wait for it meanwhile, so progress counts only within `MAX_LAG`.
   * @param patience how long a flush may take
   */
  there(
    names: readonly string[],
    look: ReplicationSnapshot,
    now: Milliseconds,
    patience: () => Milliseconds = () => 0,
  ): ReadonlySet<string> {
    const there = names.filter((name) => this.#isThere(name, look, now, patience));
    for (const name of this.#catchingUp.keys()) if (!names.includes(name)) this.#catchingUp.delete(name);
    return new Set(there);
  }

  #isThere(
    name: string,
    look: ReplicationSnapshot,
    now: Milliseconds,
    patience: () => Milliseconds,
  ): boolean {
    const own = look.walsenders.filter((one) => one.name === name && this.isMember(one) && !hasDiverged(one));
    if (own.length === 0) return false;
    if (own.some(({ state }) => state === 'streaming')) {
      this.#catchingUp.delete(name);
      return true;
    }
    const flushed = own[0]?.flushed ?? 0n;
    let last = this.#catchingUp.get(name);
    if (last === undefined || (flushed > last.flushed && look.flushed - flushed <= MAX_LAG))
      last = { flushed, at: now };
    this.#catchingUp.set(name, last);
    return now - last.at < Math.max(ADVANCES_WITHIN, patience());
  }

  /**
   * Whether the connected standby really is the member that its application_name claims. A different server could
   * connect under the same name, and commits must never wait for that server.
   */
  isMember({ name, address, slot }: Walsender): boolean {
    const expected = this.#addressOf(name);
    return (expected === undefined || isSameHost(address, expected)) && slot === slotOf(name);
  }

  /** The standbys that could become promotion candidates, sorted by lag (smallest first). */
  candidates(look: ReplicationSnapshot, now: Milliseconds): readonly string[] {
    const streaming = look.walsenders.filter(({ state }) => state === 'streaming');
    const fit = streaming.filter((walsender) => this.#isFit(walsender, look, now));
    const lag = ({ flushed }: Walsender): number => Number(look.flushed - (flushed ?? 0n));
    return fit.sort((a, b) => lag(a) - lag(b) || (a.name < b.name ? -1 : 1)).map(({ name }) => name);
  }

  #isFit(walsender: Walsender, look: ReplicationSnapshot, now: Milliseconds): boolean {
    const { name, pid, flushed } = walsender;
    if (!MEMBER_NAME.test(name) || name === this.#self) return false;
    // This standby has only just connected, and has not reported a position yet.
    if (flushed === undefined) return false;
    const why = this.#whyUnfit(walsender, look);
    if (why === undefined) this.#refused.settle(name);
    else if (this.#refused.isNew(name, why)) this.#onRefused(name, why);
    const lags = look.flushed - flushed > MAX_LAG;
    const failed = this.#failures.get(name);
    return why === undefined && !lags && (failed?.walsender !== pid || now >= failed.notBefore);
  }

  /**
   * Returns the reason why this standby cannot become a promotion candidate, or undefined. The application_name does
   * not prove which member this is: a server started from a copy of a member's data directory uses the same name. So
   * this method also checks the address and the replication slot.
   */
  #whyUnfit(walsender: Walsender, { walsenders }: ReplicationSnapshot): string | undefined {
    const { name, address, slot } = walsender;
    const expected = this.#addressOf(name);
    if (expected === undefined) return 'the cluster manager knows no address for a member with this name';
    if (!isSameHost(address, expected))
      return `it connects from ${address ?? 'a unix socket'}, and not from its address ${expected}`;
    if (hasDiverged(walsender)) {
      return 'it got further on an older timeline, so it has WAL that this primary never had. Rewind or rebuild this standby first';
    }
    if (slot !== slotOf(name))
      return `it must use the replication slot ${slotOf(name)}, but uses ${slot === undefined ? 'no slot' : `the slot ${slot}`}`;
    if (walsenders.filter((one) => one.name === name).length > 1) return 'several connections use this name';
    return undefined;
  }

  /**
   * Records a failed attempt to make a standby synchronous. pgcm retries after a delay, or as soon as the standby
   * reconnects.
   */
  failed(name: string, look: ReplicationSnapshot, now: Milliseconds): void {
    const walsender = look.walsenders.find((one) => one.name === name)?.pid ?? 0;
    const before = this.#failures.get(name);
    const count = before?.walsender === walsender ? before.count + 1 : 0;
    this.#failures.set(name, { walsender, count, notBefore: now + backoffDelay(count, RETRY_BACKOFF) });
  }

  succeeded(name: string): void {
    this.#failures.delete(name);
  }
}
