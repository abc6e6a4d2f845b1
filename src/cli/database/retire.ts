import { planRetirement } from '../../adapters/postgres/databases/plans.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { places } from '../../setup/places.js';
import { requester } from '../../util/requester.js';
import { allClients } from '../inspect/all-clients.js';
import { askMember, askPrimary, surveyPrimary, type DatabaseRun } from './cluster.js';
import { bouncerHosts, hostNotes, untilCopied } from './hosts.js';
import { announce, conclude } from './results.js';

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
    await untilCopied(run, hosts, (await surveyPrimary(run)).revision);
  } finally {
    await disconnect(run, role);
  }
  return isLive ? conclude(context, `Done: of the two logins, only ${kept} has a password.`) : 0;
}

/** A session outlasts its password, also one that a PgBouncer keeps for its clients. */
async function disconnect(run: DatabaseRun, role: string): Promise<void> {
  await Promise.all(
    run.known.members.map((member) =>
      askMember(run, member, { kind: 'disconnect', role }).catch((error: unknown) =>
        conclude(run.context, `Sessions of ${role} may remain on ${member.name}: ${describeError(error)}`),
      ),
    ),
  );
}

/** @throws PgcmError `refused` if a client is connected with this login, or may be */
async function requireUnused({ context, etcd }: DatabaseRun, role: string, kept: string): Promise<void> {
  const { clients, gaps } = await allClients(context.config, etcd, context.signal);
  const hosts = new Set(clients.flatMap((one) => (one.role === role ? one.host : [])));
  if (hosts.size > 0)
    throw new PgcmError(
      'refused',
      `clients still use ${role} on ${[...hosts].join(', ')}, as pgcm clients shows. Move them to ${kept}, or disconnect them with --force`,
    );
  const [gap] = gaps;
  if (gap !== undefined)
    throw new PgcmError(
      'refused',
      `clients may still use ${role} on ${gap.host}: ${gap.text}. To end the password anyway, add --force`,
    );
}
