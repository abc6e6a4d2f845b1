import type { ListedMember } from '../../domain/cluster/coordination.js';
import type { SeenRecord } from '../../domain/replication/entitlement.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { monotonic } from '../../util/time/clock.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface PeersOptions {
  /** The name of this member. */
  readonly member: string;
  /** The members of the cluster. The list may include this member. */
  readonly members: () => readonly ListedMember[];
  /** Whether the member `name` has a status report in etcd. If not, its pgcm is down or cannot reach etcd. */
  readonly isRunning: (name: string) => boolean;
  /** Whether this member may be at another site. See `newestSeen`. */
  readonly mayBeDistant?: (name: string) => boolean;
  /**
   * Returns the newest version of the entitlement record that this member has seen. That record is kept in etcd and
   * lists the members that may be promoted.
   */
  readonly seen: () => SeenRecord | undefined;
  /** Asks another member for the newest record that it has seen. */
  readonly ask: (member: ListedMember, signal: AbortSignal) => Promise<SeenRecord | undefined>;
}

/**
 * The delay between startup and the first poll of the other members. The delay is short, so that pgcm soon knows which
 * members are down.
 */
const FIRST_POLL_DELAY: Milliseconds = 1_000;

/** For a silent member that runs. The primary offers its role to no silent member, so one timeout must not last. */
const RETRY_INTERVAL: Milliseconds = 500;

/**
 * How long to wait for the answer of another member. A slow member is worth waiting for, because its answer may be the
 * only proof that the record in etcd is outdated.
 */
const ANSWER_TIMEOUT: Milliseconds = 1_000;

/**
 * How long to wait for a member that is probably down. This timeout is short, because clients may be waiting for a
 * promotion.
 */
const DOWN_MEMBER_TIMEOUT: Milliseconds = 150;

/**
 * Asks the other members for the newest entitlement record that they have seen. Before a promotion, their answers show
 * whether the record in etcd is stale, for example after etcd was restored from a backup. This class also polls the
 * members in the background. That keeps the connections open, so a promotion need not wait for new ones.
 */
export class Peers implements Service {
  readonly name = 'staying connected to the other members';
  readonly #options: PeersOptions;
  /** The members that did not answer when they were last asked. */
  readonly #silent = new Set<string>();
  /** The last answer of each member that is not silent. */
  readonly #answers = new Map<string, SeenRecord | undefined>();
  readonly #wake = new WakeUp();

  constructor(options: PeersOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const silent = (): readonly ListedMember[] => this.#others().filter(({ name }) => this.#silent.has(name));
    let due = monotonic() + FIRST_POLL_DELAY;
    const interval = (): Milliseconds =>
      silent().length > 0 ? RETRY_INTERVAL : Math.max(1, due - monotonic());
    await periodically({ interval, wake: this.#wake }, signal, async () => {
      const isDue = monotonic() >= due;
      const asked = isDue ? this.#others() : silent().filter(({ name }) => this.#options.isRunning(name));
      await Promise.all(asked.map((member) => this.#ask(member, signal)));
      if (isDue) due = monotonic() + superviseRounds.peers;
    });
  }

  /**
   * For each member (including this one), returns the newest record that the member has seen. Skips members that do not
   * answer.
   * @param except a member to skip, because the caller knows that it will not answer
   */
  async allSeen(signal: AbortSignal, except?: string): Promise<readonly SeenRecord[]> {
    const answers = await Promise.all(this.#others(except).map((member) => this.#ask(member, signal)));
    signal.throwIfAborted();
    return [this.#options.seen(), ...answers].filter((one) => one !== undefined);
  }

  #others(except?: string): readonly ListedMember[] {
    const { member: self, members } = this.#options;
    return members().filter(({ name }) => name !== self && name !== except);
  }

  /** Never rejects. */
  async #ask(member: ListedMember, signal: AbortSignal): Promise<SeenRecord | undefined> {
    const { isRunning, ask } = this.#options;
    const { name } = member;
    const limit = this.#silent.has(name) && !isRunning(name) ? DOWN_MEMBER_TIMEOUT : ANSWER_TIMEOUT;
    try {
      const answer = await runWithDeadline(`asking ${name}`, limit, signal, (on) => ask(member, on));
      this.#silent.delete(name);
      this.#answers.set(name, answer);
      return answer;
    } catch {
      if (!this.#silent.has(name)) this.#wake.now();
      this.#silent.add(name);
      this.#answers.delete(name);
      return undefined;
    }
  }

  /**
   * Like `allSeen()`, but with the answers of the last poll. That is enough for a handover, in which clients wait: the
   * primary of this record has just made a commit, and the switchover has just checked every member's record.
   */
  get lastSeen(): readonly SeenRecord[] {
    return this.#lastSeenBy(this.#others());
  }

  #lastSeenBy(members: readonly ListedMember[]): readonly SeenRecord[] {
    const answers = members.map(({ name }) => this.#answers.get(name));
    return [this.#options.seen(), ...answers].filter((one) => one !== undefined);
  }

  /** Whether this member answered when it was last asked. */
  answers(name: string): boolean {
    return !this.#silent.has(name);
  }

  /**
   * Asks like `allSeen()`, and returns the newest record. The primary does this before it changes its synchronous
   * standbys, while commits may be waiting. So if a near member has named a record, a distant one counts with its last
   * answer.
   */
  async newestSeen(signal: AbortSignal, except?: string): Promise<SeenRecord | undefined> {
    const others = this.#others(except);
    const asked = others.map((member) => ({ name: member.name, answer: this.#ask(member, signal) }));
    const near = asked.filter(({ name }) => this.#options.mayBeDistant?.(name) !== true);
    const answers = await Promise.all(near.map(({ answer }) => answer));
    if (answers.every((one) => one === undefined)) await Promise.all(asked.map(({ answer }) => answer));
    signal.throwIfAborted();
    return [...answers.filter((one) => one !== undefined), ...this.#lastSeenBy(others)].reduce<
      SeenRecord | undefined
    >((best, one) => (best === undefined || one.counter > best.counter ? one : best), undefined);
  }
}
