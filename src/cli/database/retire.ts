import { roleSessions } from '../../adapters/postgres/databases/orders.js';
import { planRetirement } from '../../adapters/postgres/databases/plans.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { places } from '../../setup/places.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';
import { requester } from '../../util/requester.js';
import { askMember, askPrimary, surveyPrimary, type DatabaseRun } from './cluster.js';
import { bouncerHosts, hasSilentHost, hostNotes, untilCopied } from './hosts.js';
import { announce, conclude } from './results.js';

/** PgBouncer closes an idle connection to PostgreSQL after `server_lifetime`, which is a minute. */
const DRAIN_LIMIT: Milliseconds = 70_000;

export async function retire(run: DatabaseRun, role: string): Promise<number> {
  const { context } = run;
  const { config } = context;
  const [survey, hosts] = await Promise.all([surveyPrimary(run), bouncerHosts(run)]);
  const { kept } = planRetirement(role, survey.roles);
  const isLive = survey.roles.some(({ name, logsIn }) => name === role && logsIn);
  if (isLive && !config.force) await requireUnused(run, role, kept);
  const copy = `If pgcm init has made the role app, ${places.appPassfile} has its old password, and no longer works`;
  const notes = [...hostNotes(hosts), ...(isLive && role === 'app' ? [copy] : [])];
  await announce(context, { changes: isLive ? [`password ended: ${role}`] : [], connections: [], notes });
  if (config['dry-run']) return 0;

  await askPrimary(run, { kind: 'retire', role, by: requester() });
  try {
    await untilCopied(run, hosts, (await surveyPrimary(run)).revision, isLive && hasSilentHost(hosts));
  } finally {
    // A session outlasts its password, also one that a PgBouncer keeps for its clients.
    const { silent } = await sessionsOf(run, role, true);
    for (const why of silent) conclude(context, `Sessions of ${role} may remain on ${why}`);
  }
  return isLive ? conclude(context, `Done: of the two logins, only ${kept} has a password.`) : 0;
}

async function sessionsOf(run: DatabaseRun, role: string, terminates: boolean) {
  const silent: string[] = [];
  const found = await Promise.all(
    run.known.members.map(async (member) => {
      try {
        return roleSessions.parse(await askMember(run, member, { kind: 'sessions', role, terminates }));
      } catch (error) {
        if (run.context.signal.aborted) throw error;
        silent.push(`${member.name}: ${describeError(error)}`);
        return [];
      }
    }),
  );
  return { sessions: found.flat(), silent };
}

/** @throws PgcmError `refused` if a session runs a statement, or outlasts the idle ones of PgBouncer */
async function requireUnused(run: DatabaseRun, role: string, kept: string): Promise<void> {
  const { signal } = run.context;
  const began = monotonic();
  let addresses: readonly string[] | undefined;
  const isDecided = async (): Promise<boolean> => {
    const { sessions } = await sessionsOf(run, role, false);
    const isActive = sessions.some(({ idleMs }) => idleMs <= monotonic() - began);
    if (addresses === undefined && sessions.length > 0 && !isActive)
      conclude(
        run.context,
        `Waiting up to a minute, until PgBouncer closes its idle connections for ${role}.`,
      );
    addresses = [...new Set(sessions.map(({ address }) => address))];
    return sessions.length === 0 || isActive;
  };
  await until(isDecided, { what: 'waiting for idle sessions', every: 1_000, limit: DRAIN_LIMIT }, signal);
  if (addresses?.length === 0) return;
  throw new PgcmError(
    'refused',
    `clients still use ${role}, from ${addresses?.join(', ')}. Move them to ${kept}, or disconnect them with --force`,
  );
}
