import { getuid } from 'node:process';
import { adopt, type AdoptedData } from '../../member/adopt.js';
import { viewOf } from '../../member/view/topology.js';
import { createDefaultManager, whyNoRecord } from '../../managers/registry.js';
import type { ConfigOf } from '../../config/options.js';
import type { ClusterManager } from '../../domain/cluster/cluster.js';
import type { CoordinationStore } from '../../domain/cluster/coordination.js';
import { PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { isInProduction, readControlFile } from '../../adapters/postgres/data/control-file.js';
import { adoptionsOfData, hasStandbySignal } from '../../adapters/postgres/data/known-past-file.js';
import { timelineReached } from '../../domain/replication/ancestry.js';
import { listens } from '../../util/net/listens.js';
import { LocalPostgres } from '../../adapters/postgres/client/postgres.js';
import { seenRecord } from '../../adapters/postgres/replication/seen-record.js';
import { requireKnownFormat } from '../../util/files/state-format.js';
import type { Command } from '../context.js';
import { postgresOptions } from '../../daemons/local-postgres.js';
import { memberName } from '../../daemons/supervise/this-member.js';
import { coordinationStore, entitlementStore, postgresTls, topologyStore } from '../../daemons/parts.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { refusing } from '../recovery/commands.js';
import { becomeOwner } from '../backup/into.js';
import { connected } from '../connected.js';

export const run: Command<'adopt'> = async ({ config, log, signal, stdout, stderr }) => {
  if (config.node === '') throw new PgcmError('usage', 'the name of the node is missing: pgcm adopt NODE');
  const why = whyNoRecord(config['cluster-manager']);
  if (why !== undefined) throw new PgcmError('usage', why);
  await requireKnownFormat(config['agent-state-dir']);
  const isNative = config['cluster-manager'] === 'native';
  // PostgreSQL admits its own system user, but not root, who gets the advice to run this command.
  if (isNative && getuid?.() === 0) await becomeOwner(undefined, signal);
  const timeout = config['postgres-timeout'];
  const work = async (etcd: Etcd): Promise<void> => {
    const manager = isNative
      ? nativeMembers(config, coordinationStore(etcd, config, log))
      : await createDefaultManager(config);
    await adopt(
      {
        node: config.node,
        manager,
        isNative,
        listens: (address, on) => listens(address, config['postgres-port'], timeout.span, on),
        store: entitlementStore(etcd, config, log),
        topologies: topologyStore(etcd, config, log),
        ownData: (on) => ownData(config, manager, on),
        seen: seenRecord(config['agent-state-dir'], timeout),
        dryRun: config['dry-run'],
        say: (text) => stdout.write(`${oneLine(text)}\n`),
      },
      signal,
    );
  };
  return connected({ config, log }, (etcd) => refusing(stderr, () => work(etcd)));
};

/**
 * Builds the list of members from the status report that each member writes to etcd. Ignores the entitlement record,
 * because administrators run `pgcm adopt` when that record is lost or outdated.
 */
function nativeMembers(
  config: ConfigOf<'adopt'>,
  store: CoordinationStore,
): Pick<ClusterManager, 'localName' | 'look' | 'dataDirectory'> {
  return {
    localName: () => Promise.resolve(memberName(config)),
    look: async (signal) =>
      viewOf({
        record: undefined,
        whyNone: undefined,
        coordination: await store.read(signal),
        hasQuorum: true,
      }),
    dataDirectory: () => Promise.resolve(undefined),
  };
}

/**
 * Reads the system identifier, timeline and WAL position from the local pg_control. After a promotion, pg_control still
 * shows the old timeline until the next checkpoint. So if the local server is running as a primary, this function also
 * queries it for the current timeline.
 */
async function ownData(
  config: ConfigOf<'adopt'>,
  manager: Pick<ClusterManager, 'dataDirectory'>,
  signal: AbortSignal,
): Promise<AdoptedData> {
  const timeout = config['postgres-timeout'];
  const directory = config['postgres-data-dir'] || (await manager.dataDirectory(signal));
  if (directory === undefined) {
    throw new PgcmError(
      'usage',
      'the cluster manager does not know the data directory: set postgres-data-dir',
    );
  }
  const control = await readControlFile(directory, { binDir: config['postgres-bin-dir'], timeout }, signal);
  const { systemIdentifier: system, timeline, checkpoint: position, state } = control;
  const place = { dataDirectory: directory, stateDirectory: config['agent-state-dir'] };
  if (!isInProduction(control)) {
    const adoptions = await adoptionsOfData(place, system, timelineReached(control));
    return { system, timeline, position, state, adoptions, needsPromotion: true };
  }
  const postgres = new LocalPostgres(postgresOptions(config, await postgresTls(config)));
  try {
    const current = Math.max(timeline, (await postgres.probe(signal)).timeline);
    const isPromotedByHand = !(await hasStandbySignal(place));
    return {
      system,
      timeline: current,
      adoptions: await adoptionsOfData(place, system, current),
      position,
      state,
      ...(isPromotedByHand && { isPromotedByHand }),
    };
  } finally {
    postgres.close();
  }
}
