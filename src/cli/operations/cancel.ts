import { PgcmError } from '../../domain/errors.js';
import { describeJob, type ClusterJob } from '../../domain/operations/jobs.js';
import { unfinished, type Outcome } from '../../domain/operations/operation.js';
import { EtcdTurnStore } from '../../adapters/etcd/stores/hosts/turn-store.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import { EtcdHistoryStore } from '../../adapters/etcd/stores/switchover/history-store.js';
import { EtcdLockView } from '../../adapters/etcd/stores/switchover/lock-view.js';
import { cancelSwitchover } from '../../adapters/etcd/stores/switchover/lock.js';
import { awaitReport, hasAskedForMove } from '../../operations/switchover/attempt-of-operation.js';
import { cancelReplacement } from '../../operations/upkeep/replace-ca.js';
import { System } from '../../setup/system.js';
import { isAppEtcdUser } from '../app-host.js';
import type { Command, CommandContext } from '../context.js';
import { requireRoot } from '../setup/setup.js';
import { findOperation, otherJobs } from './operations.js';
import { requireWords, withCluster, operationFor, type Opened } from './request.js';
import { showOutcome, watchOperation } from './watch.js';
import { isImporting } from '../../domain/operations/import.js';

type Context = CommandContext<'cancel'>;

export const run: Command<'cancel'> = async (context) => {
  const { config, signal, stdout, words = [] } = context;
  requireWords(words, [1, 1], 'pgcm cancel ID. To see the IDs, run: pgcm operations');
  if (await isAppEtcdUser(config)) throw new PgcmError('refused', 'run this command on a database host');
  return withCluster(context, 'schedule', async (opened) => {
    const { etcd, coordination, known } = opened;
    const [id = ''] = words;
    const job = (await otherJobs(context, opened)).find((one) => one.id === id);
    const ofImport = unfinished(known.operations).find(
      ({ kind }) => job?.kind === 'import' && kind === 'import',
    );
    if (job?.kind === 'import' && ofImport === undefined) return cancelImport(context, opened);
    const partOf = job?.partOf ?? ofImport?.id;
    if (job !== undefined && partOf === undefined) {
      const outcome = await cancelJob(job, context, opened);
      const text = `${outcome.result === 'cancelled' ? 'Cancelled' : 'Not cancelled'}: ${outcome.message}`;
      stdout.write(`${config.json ? JSON.stringify({ id, outcome }) : text}\n`);
      return statusOf(outcome);
    }
    const operation = findOperation(known, partOf ?? id);
    await new EtcdOperationStore(etcd, config['etcd-postgres-master-key']).cancel(operation.id, signal);
    // The member that runs the operation looks at it again only after its switchover. An upgrade must end its pause itself.
    const move = (await otherJobs(context, opened)).find((one) => one.partOf === operation.id);
    if (move !== undefined && operation.kind !== 'upgrade' && operation.kind !== 'import')
      await cancelSwitchover(etcd, config['etcd-postgres-master-key'], move.id, signal);
    const ended = await watchOperation(operation, coordination, context);
    // The end of a repeated copy leaves the import in place.
    if (ofImport?.kind === 'import' && ofImport.action === 'copy') {
      const { imported } = await coordination.read(signal);
      if (isImporting(imported)) return cancelImport(context, opened);
    }
    showOutcome(ended, config.json, stdout);
    return statusOf(ended.outcome);
  });
};

const statusOf = (outcome: Outcome | undefined): number => (outcome?.result === 'cancelled' ? 0 : 3);

const refused = (message: string): Outcome => ({ result: 'refused', message });

/** Cleaning up after an import is an operation of its own. */
async function cancelImport(context: Context, { etcd, coordination }: Opened): Promise<number> {
  const { config, signal, stdout } = context;
  const operation = operationFor({
    kind: 'import',
    action: 'cancel',
    summary: 'cancel import',
    isForced: false,
    target: undefined,
    isOneWay: false,
    acceptsNewTypes: false,
    acceptsDifferences: false,
    acceptsFunctions: false,
    wantsScript: false,
    maxPause: 0,
    switchoverOptions: {},
  });
  await new EtcdOperationStore(etcd, config['etcd-postgres-master-key']).request(operation, signal);
  const ended = await watchOperation(operation, coordination, context);
  showOutcome(ended, config.json, stdout);
  return statusOf(ended.outcome);
}

async function cancelJob(job: ClusterJob, context: Context, { etcd, known }: Opened): Promise<Outcome> {
  const { config, flags, signal } = context;
  if (job.kind === 'switchover') return endSwitchover(job.id, context, etcd);
  if (job.kind === 'replace-ca') {
    requireRoot('cancel replace-ca');
    return cancelReplacement(etcd, new System(signal), signal);
  }
  if (job.kind === 'join') return refused(describeJob(job));
  if (job.kind === 'move')
    return refused(`${job.text}, and only each host can undo its part. Run on each: pgcm move-back`);
  const host = known.turn?.host ?? '';
  // In a configuration file, this option is meant for pgcm failover.
  if (!config.force || flags?.has('force') !== true)
    return refused(
      `${job.text}, and pgcm cannot stop that. To let other jobs begin, and other hosts go down, before ${host} works again, add --force`,
    );
  await new EtcdTurnStore(etcd).release(host, signal);
  return { result: 'cancelled', message: `other jobs no longer wait for ${host}` };
}

async function endSwitchover(
  id: string,
  { config, signal }: Context,
  etcd: Opened['etcd'],
): Promise<Outcome> {
  const masterKey = config['etcd-postgres-master-key'];
  await cancelSwitchover(etcd, masterKey, id, signal);
  const sources = { lockView: new EtcdLockView(etcd, masterKey), history: new EtcdHistoryStore(etcd) };
  const report = await awaitReport(sources, id, signal);
  if (report === undefined) return refused('the switchover has left no report. See: pgcm status');
  return hasAskedForMove(report)
    ? refused(`it was too late, because a move must not stop halfway: ${report.message}`)
    : { result: 'cancelled', message: report.message };
}
