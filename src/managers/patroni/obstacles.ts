import type { Cluster, PatroniSettings } from './answers.js';
import type { RestAnswer } from './rest.js';
import { isOn, isSynchronous } from './view.js';
import type { Finding } from '../../domain/checks/finding.js';
import { withoutSubject } from '../../domain/checks/away.js';
import { foreign } from '../../domain/problems/problem.js';
import { patroniFinding } from './wording.js';

/** The state of Patroni at one moment. */
export interface PatroniSituation {
  readonly cluster: Cluster;
  readonly settings: PatroniSettings;
  /**
   * The result of the access check, which tests whether Patroni allows this host to request a switchover. pgcm sent an
   * empty POST /switchover to `member`, and got `answer`.
   */
  readonly access: { readonly member: string; readonly answer: RestAnswer } | undefined;
  /** The host on which this `pgcm supervise` runs. */
  readonly host: string;
}

/** Lists the problems in Patroni that affect a switchover. Does not check whether the members are healthy. */
export function obstaclesOf({ cluster, settings, access, host }: PatroniSituation): readonly Finding[] {
  return [
    ...(access === undefined ? [] : refusalOf(access.answer, access.member, host)),
    ...stateOf(cluster),
    ...(isSynchronous(settings) ? synchronousMode(cluster, settings) : []),
  ].map(withoutSubject);
}

/**
 * Reports an obstacle if Patroni denies this host access to /switchover. The access check sends an empty request, which
 * is invalid on purpose. Patroni checks access first, and only then looks at the request body. So status 400 (Bad
 * Request) or 411 (Length Required) means that access was granted.
 */
function* refusalOf({ status, body }: RestAnswer, member: string, host: string): Generator<Finding> {
  const values = { host, status, body: foreign(body.trim().slice(0, 100)) };
  if (status === 401) yield patroniFinding('patroni-wrong-login', member, values);
  else if (status === 403)
    yield patroniFinding(
      body.includes('certificate') ? 'patroni-needs-certificate' : 'patroni-address-refused',
      member,
      values,
    );
  else if (status !== 400 && status !== 411) yield patroniFinding('patroni-wrong-url', member, values);
}

function* stateOf({ pause, scheduled_switchover: scheduled, members }: Cluster): Generator<Finding> {
  // pgcm schedules each switchover a few milliseconds ahead. A paused Patroni refuses that, and it stores only one.
  if (pause === true) yield patroniFinding('patroni-paused', []);
  if (scheduled !== undefined)
    yield patroniFinding('patroni-switchover-scheduled', [], { to: scheduled.to, at: scheduled.at });
  for (const { name, pending_restart: pending, role } of members)
    if (pending === true)
      yield patroniFinding('patroni-pending-restart', name, { isLeader: role === 'leader' });
}

function* synchronousMode(
  { members }: Cluster,
  { synchronous_mode_strict: strict }: PatroniSettings,
): Generator<Finding> {
  if (isOn(strict)) yield patroniFinding('patroni-strict-mode', []);
  for (const { name, tags } of members)
    if (isOn(tags?.['nosync'])) yield patroniFinding('patroni-nosync', name);
}
