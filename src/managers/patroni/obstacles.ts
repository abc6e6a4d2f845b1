import type { Cluster, PatroniSettings } from './answers.js';
import type { RestAnswer } from './rest.js';
import { isOn, isSynchronous } from './view.js';
import { finding, type Finding } from '../../domain/checks/finding.js';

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
    ...paused(cluster),
    ...scheduled(cluster),
    ...pendingRestarts(cluster),
    ...(isSynchronous(settings) ? synchronousMode(cluster, settings) : []),
  ];
}

/**
 * Reports an obstacle if Patroni denies this host access to /switchover. The access check sends an empty request, which
 * is invalid on purpose. Patroni checks access first, and only then looks at the request body. So status 400 (Bad
 * Request) or 411 (Length Required) means that access was granted.
 */
function* refusalOf({ status, body }: RestAnswer, member: string, host: string): Generator<Finding> {
  const found = (why: string, wayOut: string): Finding =>
    finding(
      'no-access',
      '',
      `Patroni on ${member} refuses switchover requests from ${host}: ${why} (status ${status}: ${body.trim().slice(0, 100)})`,
      wayOut,
    );
  if (status === 401) {
    const wayOut = `set patroni-user and patroni-password-file on ${host} to the values of restapi.authentication in patroni.yml`;
    yield found('the user or the password is wrong', wayOut);
  } else if (status === 403 && body.includes('certificate')) {
    yield found(
      'Patroni requires a client certificate',
      `set patroni-tls-cert and patroni-tls-key on ${host}`,
    );
  } else if (status === 403) {
    const wayOut = `add the address of ${host} to restapi.allowlist in patroni.yml of every member, and reload Patroni`;
    yield found('the address of this host is not allowed', wayOut);
  } else if (status !== 400 && status !== 411) {
    yield found('the answer does not come from Patroni', `check patroni-urls on ${host}`);
  }
}

/**
 * Reports an obstacle if Patroni is paused (`patronictl pause`). A paused Patroni refuses scheduled switchovers. This
 * affects every switchover by pgcm, because pgcm always schedules them a few milliseconds ahead.
 */
function* paused({ pause }: Cluster): Generator<Finding> {
  if (pause !== true) return;
  yield finding(
    'maintenance',
    '',
    'Patroni is paused: it rejects scheduled switchovers, and will not promote a standby if a switchover fails half-way',
    'run: patronictl resume',
  );
}

/** Reports an obstacle if a switchover is already scheduled. Patroni can store only one scheduled switchover. */
function* scheduled({ scheduled_switchover: found }: Cluster): Generator<Finding> {
  if (found === undefined) return;
  const { at = 'an unknown time', to = 'any member' } = found;
  yield finding(
    'scheduled-switchover',
    '',
    `Patroni already has a switchover to ${to} scheduled for ${at}: a switchover with pgcm would delete the scheduled one`,
    'wait until the scheduled switchover is done, or run: patronictl flush CLUSTER switchover',
  );
}

function* pendingRestarts({ members }: Cluster): Generator<Finding> {
  for (const { name, pending_restart: pending, role } of members) {
    if (pending !== true) continue;
    const text =
      role === 'leader'
        ? `${name} has new settings that need a restart: they will take effect when the switchover restarts PostgreSQL on ${name}`
        : `${name} has new settings that need a restart: as the new primary, ${name} would still run with the old settings`;
    yield finding('pending-restart', '', text, `run: patronictl restart CLUSTER ${name}`);
  }
}

function* synchronousMode(
  { members }: Cluster,
  { synchronous_mode_strict: strict }: PatroniSettings,
): Generator<Finding> {
  if (isOn(strict)) {
    const text =
      'synchronous_mode_strict is on: after the switchover, commits wait until a standby has connected to the new primary';
    yield finding('strict-mode', '', text, '');
  }
  for (const { name, tags } of members) {
    if (!isOn(tags?.['nosync'])) continue;
    const text = `${name} has the tag nosync: ${name} never becomes a synchronous standby, so the primary cannot be moved to ${name}`;
    yield finding('nosync', '', text, '');
  }
}
