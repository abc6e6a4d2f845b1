import { no, yes, type HealthAnswer } from '../../domain/checks/health.js';
import type { HoldState } from '../../domain/routing/hold.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { EndpointApplier } from './endpoint-applier.js';

export interface EndpointCheckParts {
  /** Whether the pooled PgBouncers have pointed to the primary within this time. */
  readonly pooled: (oldest: Milliseconds) => HealthAnswer;
  readonly appliers: readonly Pick<EndpointApplier, 'state' | 'checkedAt'>[];
  /** See `PathCheck.answer`. */
  readonly path?: (endpoint: string) => HealthAnswer | undefined;
  readonly primary: () => string | undefined;
  /** The servers of the read-only endpoint. */
  readonly replicas: () => readonly string[];
  readonly hold: { readonly value: HoldState };
  readonly pausing: { readonly value: boolean };
  readonly outage: { readonly value: boolean };
}

export type EndpointChecks = ReadonlyMap<string, () => HealthAnswer>;

const OLDEST_ROUND: Milliseconds = 5_000;

/**
 * For each endpoint: should a load balancer send it a new client? Clients that only wait count as served, because they
 * would wait on the other hosts too. That includes a full pool: dropping all hosts for one lock would turn the waits
 * into errors, and shut out the clients of all other pools.
 */
export function endpointChecks(parts: EndpointCheckParts): EndpointChecks {
  const { pooled, appliers, primary, replicas, hold, pausing, outage, path } = parts;
  const brokenPath = (endpoint: string): HealthAnswer | undefined => {
    const answer = path?.(endpoint);
    return answer?.ok === false ? answer : undefined;
  };
  const noPrimary = (): HealthAnswer | undefined =>
    hold.value.kind === 'over'
      ? no('this proxy has found no primary for longer than hold-timeout')
      : undefined;
  const noReplica = (): HealthAnswer | undefined => {
    if (outage.value || replicas().some((one) => one !== primary())) return undefined;
    return replicas().length === 0 ? no('no standby is healthy') : noPrimary();
  };
  const check = ({ state, checkedAt }: (typeof appliers)[number]): HealthAnswer => {
    const { name, error, fullAt } = state.value;
    if (error !== '') return no(error);
    if (fullAt !== undefined) return no(`it has reached its limit of ${fullAt} clients`);
    if (primary() === undefined || checkedAt === undefined)
      return path?.(name) ?? no('this proxy is still starting');
    // In a pause, a round can wait for open transactions.
    if (!pausing.value && monotonic() - checkedAt > OLDEST_ROUND) return no('its PgBouncer does not answer');
    return (
      (name === 'read-only' ? noReplica() : noPrimary()) ??
      brokenPath(name) ??
      yes(`the ${name} endpoint works`)
    );
  };
  return new Map([
    ['pooled', (): HealthAnswer => noPrimary() ?? brokenPath('pooled') ?? pooled(OLDEST_ROUND)],
    ...appliers.map((one) => [one.state.value.name, (): HealthAnswer => check(one)] as const),
  ]);
}
