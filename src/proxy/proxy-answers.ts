import { no, MAX_STATE_AGE, yes, type HealthAnswer } from '../domain/checks/health.js';
import type { Route } from '../domain/routing/route.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { formatDuration } from '../domain/spans.js';
import type { RouteState, VerifiedRoute } from './routing/route-applier.js';

export interface ProxyAnswersParts {
  readonly proxy: {
    readonly state: RouteState;
    readonly verified: { readonly value: VerifiedRoute | undefined };
    readonly published: Route | undefined;
    readonly verifiedAt: Milliseconds | undefined;
  };
  /** Returns the reasons why the clients of this host's PgBouncers are currently paused. */
  readonly reasons: () => readonly string[];
  /** Whether clients can work, as far as that is known without a route. */
  readonly withoutRoute?: () => HealthAnswer | undefined;
}

/** How often the proxy must poll its PgBouncers, so that it can answer HTTP health checks from recent data. */
export const HEALTH_POLL_INTERVAL: Milliseconds = 1_250;

/** /readyz fails if the last poll of the PgBouncers failed, or is older than this. */
const OLDEST_CHECK_IF_READY: Milliseconds = 10_000;

/**
 * Answers the health checks of a load balancer in front of this host's PgBouncers. The checks deliberately pass while
 * clients are paused. Sending new clients to another host would not help: during a switchover, or while there is no
 * primary, the clients are paused on every host.
 */
export class ProxyAnswers {
  readonly #known: ProxyAnswersParts;

  constructor(known: ProxyAnswersParts) {
    this.#known = known;
  }

  /** Whether every PgBouncer of this host points to the primary that is published in etcd. */
  primary(): HealthAnswer {
    return this.leads(MAX_STATE_AGE);
  }

  /** Like `primary()`, but tolerates older poll results, up to OLDEST_CHECK_IF_READY, and needs a route from etcd. */
  ready(): HealthAnswer {
    return this.#followsEtcd(OLDEST_CHECK_IF_READY);
  }

  leads(oldest: Milliseconds): HealthAnswer {
    const { proxy, withoutRoute } = this.#known;
    return (proxy.published === undefined ? withoutRoute?.() : undefined) ?? this.#followsEtcd(oldest);
  }

  #followsEtcd(oldest: Milliseconds): HealthAnswer {
    const { state, published, verified, verifiedAt } = this.#known.proxy;
    if (published === undefined)
      return no('this proxy has not read the address of the primary from etcd yet');
    const to = `the primary ${published.address} (revision ${published.revision})`;
    const trouble = state.kind === 'failing' ? `: ${state.problems.join('; ')}` : '';
    if (verified.value?.route !== published) return no(`not every PgBouncer points to ${to} yet${trouble}`);
    if (verifiedAt === undefined)
      return no(`at the last check, a PgBouncer did not answer or did not point to ${to}${trouble}`);
    const age = monotonic() - verifiedAt;
    if (age > oldest) {
      return no(
        `every PgBouncer pointed to ${to} at the last successful check, but that was ${formatDuration(Math.round(age))} ago${trouble}`,
      );
    }
    const reasons = this.#known.reasons();
    const waiting = reasons.length === 0 ? '' : `; clients are paused (reason: ${reasons.join(', ')})`;
    return yes(`every PgBouncer points to ${to}${waiting}`);
  }
}
