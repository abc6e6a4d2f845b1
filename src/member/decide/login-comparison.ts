import { isDeepStrictEqual } from 'node:util';
import { mayBeOwnFault, type AccessFailure } from '../../domain/checks/server-access.js';
import type { AdmissionProbes } from '../../domain/checks/serving.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { SharedState } from '../shared.js';
import { FOLLOWS_WITHIN, successorsOf, whyNoSuccessor } from './successors.js';
import { failedLogins, reported, type MoveObstacle } from '../../domain/problems/members/reports.js';
import type { Problem } from '../../domain/problems/problem.js';

export interface LoginComparisonOptions {
  readonly member: string;
  readonly shared: Pick<SharedState, 'trusted' | 'coordination' | 'report' | 'upstream' | 'maintenance'>;
  readonly probes: Pick<AdmissionProbes, 'tryLogin'>;
  /** The option hang-timeout. */
  readonly hang: Milliseconds;
  /** Called when `fault` changes. */
  readonly onChange: () => void;
}

/**
 * - `stays`: a failover is not known to help. The problem says why.
 * - `suspected`: a successor admits the login that the primary fails.
 * - `proven`: each comparison has shown that, for hang-timeout.
 */
export type LoginFault = { readonly failure: AccessFailure; readonly problem: Problem } & (
  | { readonly kind: 'stays' }
  | { readonly kind: 'suspected' | 'proven'; readonly since: Milliseconds }
);

/**
 * An error does not say whether the next primary would have it too. So the primary tries one and the same login at
 * itself and at its successors. That needs no session at the primary, and no third member.
 */
export class LoginComparison {
  readonly #options: LoginComparisonOptions;
  #fault: LoginFault | undefined;
  #blamesLoadUntil: Milliseconds = -Infinity;

  constructor(options: LoginComparisonOptions) {
    this.#options = options;
  }

  get fault(): LoginFault | undefined {
    return this.#fault;
  }

  /** Call this when something has changed in etcd. A standby has no load, so no comparison shows what the load exhausts. */
  seeReports(): void {
    const { member, shared } = this.#options;
    const { name, unserved } = shared.report(shared.trusted?.primary ?? '') ?? {};
    if (
      name !== member &&
      reported.is(unserved, 'primary-fails-logins') &&
      unserved.values.cause === 'exhausted'
    )
      this.#blamesLoadUntil = monotonic() + FOLLOWS_WITHIN;
  }

  /** @param failure that of pgcm's latest login to the local primary */
  async see(failure: AccessFailure | undefined, signal: AbortSignal): Promise<void> {
    const fault = failure && mayBeOwnFault(failure) ? await this.#compare(failure, signal) : undefined;
    const isNew =
      fault?.kind !== this.#fault?.kind || !isDeepStrictEqual(fault?.problem, this.#fault?.problem);
    this.#fault = fault;
    if (isNew) this.#options.onChange();
  }

  async #compare(failure: AccessFailure, signal: AbortSignal): Promise<LoginFault | undefined> {
    const { member, shared, probes, hang } = this.#options;
    const self = shared.upstream(member);
    if (shared.trusted?.primary !== member || self === undefined) return undefined;
    // An error that only pgcm's own role gets keeps no client out.
    if ((await probes.tryLogin(self, signal)) !== 'fails') return undefined;
    const obstacle = await this.#whyNoMove(failure, signal);
    const problem = failedLogins(failure, obstacle);
    if (obstacle !== undefined) return { kind: 'stays', failure, problem };
    const since = this.#fault === undefined || this.#fault.kind === 'stays' ? monotonic() : this.#fault.since;
    return { kind: monotonic() - since >= hang ? 'proven' : 'suspected', failure, problem, since };
  }

  async #whyNoMove({ cause }: AccessFailure, signal: AbortSignal): Promise<MoveObstacle | undefined> {
    const { member, shared, probes } = this.#options;
    const why = whyNoSuccessor(member, shared);
    if (why !== undefined) return why;
    if (cause === 'exhausted' && monotonic() < this.#blamesLoadUntil) return 'exhausted-by-load';
    const successors = successorsOf(member, shared).flatMap((name) => shared.upstream(name) ?? []);
    const outcomes = await Promise.all(successors.map((one) => probes.tryLogin(one, signal)));
    return outcomes.includes('works') ? undefined : 'successor-fails';
  }
}
