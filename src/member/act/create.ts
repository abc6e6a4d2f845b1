import type { Coordination } from '../../domain/cluster/coordination.js';
import type { Entitlement, EntitlementStore } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import type { Server, ServerState } from '../../domain/server.js';
import type { LocalRole } from '../../domain/replication/local-role.js';
import { describeAccess } from '../../domain/problems/members/access.js';

export interface CreateOptions {
  readonly member: string;
  readonly dataDirectory: string;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
  readonly coordination: Coordination;
  readonly server: Pick<Server, 'look' | 'create' | 'prepare'>;
  readonly local: (signal: AbortSignal) => Promise<LocalRole>;
  /** Takes the data from a backup. */
  readonly restore?: ((state: ServerState, signal: AbortSignal) => Promise<Data>) | undefined;
  /** Writes the settings of the first spec. `supervise` may start PostgreSQL before it has read them from etcd. */
  readonly configure?: (signal: AbortSignal) => Promise<void>;
  /** Prints one line. */
  readonly say: (text: string) => void;
}

/** The facts about this member's database that are stored in etcd when the cluster is created. */
type Data = Pick<Entitlement, 'system' | 'timeline'> & { readonly position: bigint };

/**
 * Creates a pgcm cluster with this member as its primary. If the data directory is empty, the function runs initdb.
 * Then it writes the entitlement record to etcd. This record names the primary and the members that may be promoted.
 * From then on, `pgcm supervise` on this host runs PostgreSQL, and other members copy the data.
 *
 * @throws PgcmError with the code `refused` if the cluster cannot be created. The message says why, and what to do.
 */
export async function createCluster(options: CreateOptions, signal: AbortSignal): Promise<void> {
  const { member, store, say } = options;
  const reading = await store.read(signal);
  if (reading.kind !== 'missing') {
    const found = reading.kind === 'record' ? `its primary is ${reading.record.primary}` : reading.why;
    throw refused(
      `there is already a cluster in etcd (${found}). To join it, start pgcm supervise on this host`,
    );
  }
  requireNoRecordSeen(options);
  const state = await options.server.look(signal);
  const data = await ownData(options, state, signal);
  if (state.kind !== 'running') await options.configure?.(signal);
  const record: Entitlement = {
    system: data.system,
    counter: 1,
    primary: member,
    timeline: data.timeline,
    claim: undefined,
    entitled: new Map([[member, data.position]]),
    highest: data.timeline,
  };
  const outcome = await store.write(record, reading.revision, signal);
  if (outcome.kind === 'refused')
    throw refused('another host has just created a cluster. To see it, run: pgcm status');
  if (outcome.kind === 'in-doubt') {
    throw new PgcmError(
      'in-doubt',
      `it is not known whether the cluster was created (${outcome.why}). To find out, run: pgcm status`,
    );
  }
  say(`${member} is the first member of the cluster. From now on, pgcm supervise runs PostgreSQL here`);
}

/**
 * Throws if another member has ever seen an entitlement record. In that case, a cluster already exists, but the record
 * is missing from etcd. The other member may have newer data, which would be missing from a new cluster.
 */
function requireNoRecordSeen({ member, coordination }: CreateOptions): void {
  const others = coordination.reports.filter(({ name, record }) => name !== member && record > 0);
  if (others.length === 0) return;
  const found = others.map(({ name, state }) => `${name} (${state})`).join(', ');
  throw refused(
    `other members already belong to a cluster: ${found}. The cluster's entitlement record is missing from etcd. ` +
      'On the member whose data you want to keep, run: pgcm adopt NAME',
  );
}

async function ownData(
  { server, local, dataDirectory, restore, say }: CreateOptions,
  state: ServerState,
  signal: AbortSignal,
): Promise<Data> {
  if (restore !== undefined) return restore(state, signal);
  // An interrupted `pgcm create` may have left a complete but unused database behind. Reuse that database.
  if (state.kind === 'stopped' && state.isNew === true) {
    return { system: state.systemIdentifier, timeline: 1, position: 0n };
  }
  switch (state.kind) {
    // `unfinished` means that a `pgcm create`, a base backup or a pg_rewind did not finish. `server.create()` replaces
    // the data of an unfinished `pgcm create`, but refuses to overwrite any other data.
    case 'unfinished':
    case 'empty': {
      say(`creating a database in ${dataDirectory}`);
      return { system: await server.create(signal), timeline: 1, position: 0n };
    }
    case 'running': {
      const role = await local(signal);
      if (role.kind === 'answered' && !role.inRecovery) {
        say(`taking over the running primary in ${dataDirectory}`);
        await server.prepare(signal);
        return role;
      }
      const why = role.kind === 'failed' ? describeAccess(role) : 'it is a standby';
      throw refused(`PostgreSQL in ${dataDirectory} cannot become the first primary: ${why}`);
    }
    default:
      throw refused(
        `PostgreSQL in ${dataDirectory} is not running (${state.kind}). To take over its database, start it first. ` +
          'To create a new database, choose an empty directory as postgres-data-dir',
      );
  }
}

function refused(text: string): PgcmError {
  return new PgcmError('refused', text);
}
