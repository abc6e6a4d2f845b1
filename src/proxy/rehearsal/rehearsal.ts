import { isDeepStrictEqual } from 'node:util';
import type { Address } from '../../domain/address.js';
import type { Log } from '../../domain/log.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import {
  DATABASE_SHUT,
  describeClient,
  MOST_CLOSED_LOGINS,
  MOST_FAILURES,
  proxyPace,
  type ClientWay,
  type Failure,
  type ProxyRehearsal,
  type ProxyTrials,
} from '../../domain/checks/rehearsal.js';
import { closedLogin } from '../../domain/problems/findings/rehearsal.js';
import type { RouteView } from '../../domain/routing/route-view.js';
import { shortestLimits } from '../../domain/routing/wait-limits.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { anyChanged, Latest } from '../../util/tasks/latest.js';
import { logRehearsal } from '../../util/rehearsal-log.js';
import { backoffDelay } from '../../util/time/retry.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { VerifiedRoute } from '../routing/route-applier.js';
import { ClientTrials, type TrialTarget } from './client-trials.js';
import type { PauseRequest } from '../../domain/cluster/switchover.js';

export interface ProxyRehearserOptions {
  readonly trials: ProxyTrials;
  readonly verified: Latest<VerifiedRoute | undefined>;
  readonly topology: Latest<PublishedTopology | undefined>;
  readonly viewOf: (primary: Address) => RouteView;
  /** The `PauseRequest.rehearsal` in etcd. */
  readonly asked: Latest<string | undefined>;
  /** The phase of that request, if there is one. */
  readonly phase: () => PauseRequest['phase'] | undefined;
  /** Waiting clients come first, so there is no regular round meanwhile. */
  readonly isPaused: () => boolean;
  /** Runs beside a round that a switchover has asked for, and delays the answer. Never throws. */
  readonly prepare?: (signal: AbortSignal) => Promise<void> | undefined;
  readonly holdTimeout?: () => Milliseconds;
  readonly log: Log;
  readonly random?: () => number;
}

/** The next round comes this soon after a change of the members, and after a failure. */
const SOON: Milliseconds = 2_000;

/** For how long a round that a switchover has asked for replaces the regular ones. */
const STANDS_FOR = { inSwitchover: 60_000, afterwards: 7_000 } satisfies Record<string, Milliseconds>;

/** How many of its clients a regular round imitates. */
const SOME_CLIENTS = 2;

/** The closed logins that work as long as PgBouncer's connections last. */
function closedButServed(ways: readonly ClientWay[]): readonly Pick<Failure, 'about' | 'why'>[] {
  const found = ways.flatMap(({ client, isServed, whyClosed: why }) =>
    client && isServed === true && why !== undefined ? [[describeClient(client), why] as const] : [],
  );
  return [...new Map(found)].map(([about, why]) => ({ about, why: closedLogin(why, []).text }));
}

const isShut = ({ whyClosed }: ClientWay): boolean => whyClosed === DATABASE_SHUT;

/** The proxy's share of the rehearsal: regularly, and when a switchover asks, it tries every member that is up. */
export class ProxyRehearser implements Service {
  readonly name = 'rehearsing a failover';
  readonly state = new Latest<ProxyRehearsal>({ failures: [] });
  readonly #options: ProxyRehearserOptions;
  readonly #clients: ClientTrials;
  #pace = proxyPace(1);
  #answeredAt: Milliseconds = Number.NEGATIVE_INFINITY;

  constructor(options: ProxyRehearserOptions) {
    this.#options = options;
    this.#clients = new ClientTrials(options.trials);
  }

  async run(signal: AbortSignal): Promise<void> {
    const { verified, topology, asked, isPaused, random = Math.random } = this.#options;
    let [dueAt, failedRounds] = [Number.POSITIVE_INFINITY, 0];
    let known: readonly TrialTarget[] | undefined;
    await this.#count(signal);
    while (!signal.aborted) {
      const [targets, request] = [this.#targets(), asked.value];
      const soon = monotonic() + SOON + random() * this.#pace.soon;
      if (!isDeepStrictEqual(targets, known))
        [known, dueAt, failedRounds] = [targets, Math.min(dueAt, soon), 0];
      if (request !== undefined && request !== this.state.value.answers) {
        await sleep(random() * this.#pace.asked, signal);
        await this.#round(this.#pace.clients, request, signal);
        if (this.state.value.failures.length > 0) dueAt = Math.min(dueAt, soon);
      } else if (monotonic() < dueAt)
        await anyChanged([verified, topology, asked], signal, dueAt - monotonic());
      else if (isPaused() || this.#answerStands) dueAt = soon;
      else {
        await this.#round(SOME_CLIENTS, this.state.value.answers, signal);
        await this.#count(signal);
        const { interval: max, soon: spread } = this.#pace;
        failedRounds = this.state.value.failures.length > 0 ? failedRounds + 1 : 0;
        const delay = failedRounds === 0 ? max : backoffDelay(failedRounds - 1, { min: SOON + spread, max });
        dueAt = monotonic() + delay * (1 - random() / 5);
      }
    }
  }

  /** A switchover changes the members several times. A failure is still tried again soon. */
  get #answerStands(): boolean {
    const span = STANDS_FOR[this.#options.phase() === undefined ? 'afterwards' : 'inSwitchover'];
    return this.state.value.failures.length === 0 && monotonic() - this.#answeredAt < span;
  }

  #targets(): readonly TrialTarget[] {
    const { verified, topology, viewOf } = this.#options;
    const primary = verified.value?.route.address;
    if (primary === undefined) return [];
    const isUp = (name: string): boolean =>
      topology.value?.members.some((one) => one.name === name && one.up) === true;
    return viewOf(primary)
      .members.filter(({ name, role }) => role === 'primary' || (role === 'standby' && isUp(name)))
      .map(({ name, address, role }) => ({ name, address, isPrimary: role === 'primary' }));
  }

  /** Other parts of the proxy report an etcd that does not answer. */
  async #count(signal: AbortSignal): Promise<void> {
    const proxies = await this.#options.trials.proxies(signal).catch(() => undefined);
    if (proxies !== undefined) this.#pace = proxyPace(Math.max(1, proxies));
  }

  async #round(clients: number, answers: string | undefined, signal: AbortSignal): Promise<void> {
    const { trials, phase, holdTimeout, log } = this.#options;
    const targets = this.#targets();
    const primary = targets.find(({ isPrimary }) => isPrimary)?.address;
    const before = this.state.value;
    let { failures, closedLogins = [], waitLimits = [] } = before;
    const preparing = answers === before.answers ? undefined : this.#options.prepare?.(signal);
    try {
      // Other parts of the proxy report a PgBouncer that does not answer.
      const ways =
        primary === undefined ? undefined : await trials.ways(primary, signal).catch(() => undefined);
      if (primary !== undefined && ways !== undefined) {
        // After the move, the other members matter only as a way back.
        const isAfterMove = answers !== before.answers && phase() === 'release' && failures.length === 0;
        const tryMembers = async (): Promise<ProxyRehearsal['failures']> =>
          isAfterMove && (await this.#clients.allPass(primary, ways, clients, signal))
            ? []
            : this.#clients.run(targets, ways, clients, signal, answers === before.answers);
        const found = await Promise.all([trials.own(primary, ways, signal), tryMembers()]);
        const closed = closedButServed(ways.filter(isShut));
        const shut = closed.map((one): Failure => ({ part: 'pool', member: '', ...one }));
        failures = [...found.flat(), ...shut].slice(0, MOST_FAILURES);
        closedLogins = closedButServed(ways.filter((way) => !isShut(way))).slice(0, MOST_CLOSED_LOGINS);
        waitLimits = shortestLimits((await trials.waitLimits?.(signal)) ?? []);
        if (answers !== before.answers) this.#answeredAt = monotonic();
      }
    } catch (error) {
      if (!signal.aborted) throw error;
    }
    await preparing;
    logRehearsal(before.failures, failures, log);
    const state = {
      failures,
      ...(closedLogins.length > 0 && { closedLogins }),
      ...(waitLimits.length > 0 && { waitLimits, holdTimeout: holdTimeout?.() ?? 0 }),
      ...(answers !== undefined && { answers }),
    };
    if (!isDeepStrictEqual(state, before)) this.state.set(state);
  }
}
