import type { ListedMember } from '../../domain/coordination.js';
import type { SeenRecord } from '../../domain/entitlement.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline, sleep } from '../../util/deadline.js';
import type { Service } from '../../util/service-group.js';

export interface PeersOptions {
  /** The name of this member. */
  readonly member: string;
  /** The members of the cluster. The list may include this member. */
  readonly members: () => readonly ListedMember[];
  /** Whether the member `name` has a status report in etcd. If not, its pgcm is down or cannot reach etcd. */
  readonly isRunning: (name: string) => boolean;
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
const POLL_INTERVAL: Milliseconds = 10_000;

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
  #answers: readonly (SeenRecord | undefined)[] = [];

  constructor(options: PeersOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    for (let pause = FIRST_POLL_DELAY; (await sleep(pause, signal)) === 'elapsed'; pause = POLL_INTERVAL) {
      await this.allSeen(signal);
    }
  }

  /**
   * For each member (including this one), returns the newest record that the member has seen. Skips members that do not
   * answer.
   * @param except a member to skip, because the caller knows that it will not answer
   */
  async allSeen(signal: AbortSignal, except?: string): Promise<readonly SeenRecord[]> {
    const { member: self, members, isRunning, seen, ask } = this.#options;
    const others = members().filter(({ name }) => name !== self && name !== except);
    const answers = await Promise.all(
      others.map(async (member) => {
        const { name } = member;
        const limit = this.#silent.has(name) && !isRunning(name) ? DOWN_MEMBER_TIMEOUT : ANSWER_TIMEOUT;
        try {
          const answer = await runWithDeadline(`asking ${name}`, limit, signal, (on) => ask(member, on));
          this.#silent.delete(name);
          return answer;
        } catch {
          this.#silent.add(name);
          return undefined;
        }
      }),
    );
    signal.throwIfAborted();
    this.#answers = answers;
    return [seen(), ...answers].filter((one) => one !== undefined);
  }

  /**
   * Like `allSeen()`, but with the answers of the last poll. That is enough for a handover, in which clients wait: the
   * primary of this record has just made a commit, and the switchover has just checked every member's record.
   */
  get lastSeen(): readonly SeenRecord[] {
    return [this.#options.seen(), ...this.#answers].filter((one) => one !== undefined);
  }

  /** Whether this member answered when it was last asked. */
  answers(name: string): boolean {
    return !this.#silent.has(name);
  }

  /** Returns the newest of the records from `allSeen()`. */
  async newestSeen(signal: AbortSignal, except?: string): Promise<SeenRecord | undefined> {
    const all = await this.allSeen(signal, except);
    return all.reduce<SeenRecord | undefined>(
      (best, one) => (best === undefined || one.counter > best.counter ? one : best),
      undefined,
    );
  }
}
