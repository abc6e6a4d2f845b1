import {
  accessCauses,
  describeAccess,
  mayBeOwnFault,
  type AccessFailure,
} from '../../domain/checks/server-access.js';
import type { AdmissionProbes } from '../../domain/checks/serving.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { SharedState } from '../shared.js';
import { FOLLOWS_WITHIN, successorsOf, whyNoSuccessor } from './successors.js';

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
 * - `stays`: a failover is not known to help. The text says why.
 * - `suspected`: a successor admits the login that the primary fails.
 * - `proven`: each comparison has shown that, for hang-timeout.
 */
export type LoginFault =
  | { readonly kind: 'stays'; readonly text: string }
  | { readonly kind: 'suspected' | 'proven'; readonly text: string; readonly since: Milliseconds };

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
    if (name !== member && unserved?.startsWith(accessCauses.exhausted.text) === true)
      this.#blamesLoadUntil = monotonic() + FOLLOWS_WITHIN;
  }

  /** @param failure that of pgcm's latest login to the local primary */
  async see(failure: AccessFailure | undefined, signal: AbortSignal): Promise<void> {
    const fault = failure && mayBeOwnFault(failure) ? await this.#compare(failure, signal) : undefined;
    const isNew = fault?.kind !== this.#fault?.kind || fault?.text !== this.#fault?.text;
    this.#fault = fault;
    if (isNew) this.#options.onChange();
  }

  async #compare(failure: AccessFailure, signal: AbortSignal): Promise<LoginFault | undefined> {
    const { member, shared, probes, hang } = this.#options;
    const self = shared.upstream(member);
    if (shared.trusted?.primary !== member || self === undefined) return undefined;
    // An error that only pgcm's own role gets keeps no client out.
    if ((await probes.tryLogin(self, signal)) !== 'fails') return undefined;
    const text = describeAccess(failure);
    const obstacle = await this.#whyNoMove(failure, signal);
    if (obstacle !== undefined)
      return { kind: 'stays', text: `${text}. It stays the primary, because ${obstacle}` };
    const since = this.#fault === undefined || this.#fault.kind === 'stays' ? monotonic() : this.#fault.since;
    return { kind: monotonic() - since >= hang ? 'proven' : 'suspected', text, since };
  }

  async #whyNoMove({ cause }: AccessFailure, signal: AbortSignal): Promise<string | undefined> {
    const { member, shared, probes } = this.#options;
    const why = whyNoSuccessor(member, shared);
    if (why !== undefined) return why;
    if (cause === 'exhausted' && monotonic() < this.#blamesLoadUntil)
      return 'the last primary had the same trouble, so the load is the likely cause';
    const successors = successorsOf(member, shared).flatMap((name) => shared.upstream(name) ?? []);
    const outcomes = await Promise.all(successors.map((one) => probes.tryLogin(one, signal)));
    return outcomes.includes('works')
      ? undefined
      : 'no standby that could take over admits that login either';
  }
}
