import { z } from 'zod';
import { isRecent } from '../../domain/replication/recovery.js';
import type { Milliseconds } from '../../domain/time.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { until } from '../../util/time/until.js';
import { onDisk, type Notices } from './notices.js';
import { periodically } from '../../util/tasks/periodically.js';
import { commonRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';
import { asJson, readState } from '../../util/files/state-reader.js';

export interface Peer {
  /** The HOST:PORT of its API. */
  readonly api: string;
  /** Whether it works with the etcd that this host uses. */
  readonly isPresent: boolean;
}

/** @returns whether the host has answered */
type Contact = (api: string, signal: AbortSignal) => Promise<boolean>;

export interface ClusterRecoveryWatchOptions {
  readonly notices: Pick<Notices, 'latest' | 'keep'>;
  /** The other members. Undefined while etcd does not answer. */
  readonly peers: () => readonly Peer[] | undefined;
  /** The API of this host, if it has one. */
  readonly self?: string;
  /** Has the members, for a start without etcd. */
  readonly file: string;
  /** Gives `notices` what that member knows. */
  readonly ask: Contact;
  readonly tell: Contact;
}

/** A host that has been told stops its API. One that still answers runs an earlier release, or is another machine. */
const AFTER_TELLING: Milliseconds = 30_000;

/** Long enough for every host of a recovered cluster to call, even if its first attempt is lost. */
export const CALL_TIME: Milliseconds = 3 * commonRounds.recoveryWatch;

const apis = z.array(z.string().regex(/^[\w.:[\]-]+:\d+$/));

/**
 * Spreads the notice of a recovery. A member that has been recovered has left the etcd of the others, so it is enough to
 * ask the absent ones. In a healthy cluster, nobody is asked.
 */
export class ClusterRecoveryWatch implements Service {
  readonly name = 'looking out for a recovery';
  readonly #options: ClusterRecoveryWatchOptions;
  /** The calls that are running or resting. */
  readonly #busy = new Map<string, Promise<unknown>>();
  #known: readonly string[] = [];
  #stored = '';

  private constructor(options: ClusterRecoveryWatchOptions) {
    this.#options = options;
  }

  static async open(options: ClusterRecoveryWatchOptions): Promise<ClusterRecoveryWatch> {
    const recoveryWatch = new ClusterRecoveryWatch(options);
    const read = (): Promise<string[] | undefined> => readState(options.file, 'members.json', asJson(apis));
    recoveryWatch.#known = (await onDisk(options.file, read).catch(() => [])) ?? [];
    recoveryWatch.#stored = JSON.stringify(recoveryWatch.#known);
    return recoveryWatch;
  }

  /** Waits until every known member has answered, or until the hosts that this one does not know had time to call. */
  async hearOut(signal: AbortSignal): Promise<void> {
    const silent = new Set(this.#known);
    const haveAnswered = async (): Promise<boolean> => {
      const askOne = async (api: string): Promise<unknown> =>
        (await this.#options.ask(api, signal)) && silent.delete(api);
      await Promise.all([...silent].map(askOne));
      return silent.size === 0;
    };
    await until(haveAnswered, { what: 'asking the other members', every: 200, limit: CALL_TIME }, signal);
  }

  async run(signal: AbortSignal): Promise<void> {
    await periodically({ interval: onBeat(commonRounds.recoveryWatch), first: 'at once' }, signal, () =>
      this.#iterate(signal),
    );
    await Promise.all(this.#busy.values());
  }

  async #iterate(signal: AbortSignal): Promise<void> {
    const { notices, self, ask, tell } = this.#options;
    const peers = this.#options.peers();
    const notice = notices.latest.value;
    const absent = peers?.filter(({ isPresent }) => !isPresent).map(({ api }) => api) ?? this.#known;
    for (const api of absent) this.#call(`ask ${api}`, () => ask(api, signal));
    for (const { api } of notice !== undefined && isRecent(notice, Date.now()) ? notice.lost : []) {
      // A new host may have the address of a lost one.
      if (api === self || peers?.some((one) => one.api === api && one.isPresent) === true) continue;
      this.#call(`tell ${api}`, async () => {
        const began = monotonic();
        if (await tell(api, signal)) await sleep(began + AFTER_TELLING - monotonic(), signal);
      });
    }
    if (peers !== undefined) this.#known = peers.map(({ api }) => api);
    // The next iteration tries again.
    await this.#keep().catch(() => undefined);
  }

  #call(what: string, call: () => Promise<unknown>): void {
    if (this.#busy.has(what)) return;
    const done = (): boolean => this.#busy.delete(what);
    this.#busy.set(what, call().then(done, done));
  }

  async #keep(): Promise<void> {
    const { notices, file } = this.#options;
    await notices.keep();
    const text = JSON.stringify(this.#known);
    if (text === this.#stored) return;
    await onDisk(file, () => replaceDurably(file, text));
    this.#stored = text;
  }
}
