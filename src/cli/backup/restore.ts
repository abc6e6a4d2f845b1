import type { ClusterBackups } from '../get-back/restore-part.js';
import { parseSpan } from '../inspect/log-span.js';
import { describeSurplus } from '../../domain/backup/backup-retention.js';
import { newsOf } from '../../domain/backup/backup-schedule.js';
import { PgcmError } from '../../domain/errors.js';
import { describeTarget, targetText, type Target } from '../../domain/backup/restore-target.js';
import { policyOf } from './backup.js';
import { archiveNewestWal } from './newest-wal.js';
import { restoreInto, startAgain } from './into.js';
import { requireWholeSource, sourceKit } from './source.js';
import { parseTarget, targetInWords } from './target.js';
import { requestConfirmed } from '../confirm.js';
import type { Command, CommandContext } from '../context.js';
import { requireOperator, unlessRefused, withCluster } from '../operations/request.js';
import { localTime } from '../../util/text/times.js';
import { backupStoreOf, entitlementStore } from '../../daemons/parts.js';
import type { KindRequests } from '../../domain/operations/requests.js';
import type { Coordination } from '../../domain/cluster/coordination.js';

type Context = CommandContext<'restore'>;

/** Data always starts as a standby's, which resets unlogged relations. */
const KEPT = `Roles keep today's passwords, logins and memberships. pgcm names those that differ, before it stops the members.
Unlogged tables lose their rows for good. The rest of the present data is kept until you run: pgcm restore --discard`;

export const run: Command<'restore'> = (context) => unlessRefused(context, restore(context));

const USAGE =
  'usage: pgcm restore --to TIME [--database NAME [--table TABLE]... | --into DIRECTORY [--from-backup KIT]] | --list-drops [--since TIME] | --into DIRECTORY | --undo | --discard';

/** How far back the list of drops goes without --since. */
const RECENT = '1h';

async function restore(context: Context): Promise<number> {
  const { config, flags } = context;
  requireWholeSource(config, flags);
  const part = partOf(context);
  if (part === 'drops') {
    const now = new Date();
    const { since } = parseSpan(
      { since: flags?.has('since') === true ? config.since : RECENT, until: '' },
      now,
    );
    const backups = await backupsFor(context, { kind: 'time', time: now });
    return (await import('../get-back/restore-part.js')).listDrops(context, backups, since);
  }
  const kit = config['from-backup'];
  const modes = [config.to !== '', config.undo, config.discard].filter(Boolean);
  if (config.into !== '' && modes.length === 0 && kit === '') return startAgain(context);
  if (modes.length !== 1 || (config.into !== '' && config.to === '') || (kit !== '' && config.into === ''))
    throw new PgcmError('usage', USAGE);
  const target = config.to === '' ? undefined : parseTarget(config.to, new Date());
  if (target !== undefined && kit !== '')
    return restoreInto(context, (await sourceKit(config)).repository, target);
  if (target !== undefined && (part === 'database' || config.into !== '')) {
    const backups = await backupsFor(context, target);
    return part === 'database'
      ? (await import('../get-back/restore-part.js')).restorePart(context, backups, target)
      : restoreInto(context, backups.repository, target, backups.own);
  }
  await requireOperator(config);
  return withCluster(context, 'backup', async (opened) => {
    const { known } = opened;
    const confirmed = ({ loss, ...wish }: RestoreWish): Promise<number> =>
      requestConfirmed(context, opened, { ...wish, kind: 'restore', isForced: config.force }, loss);
    if (target === undefined) return confirmed(config.undo ? undo(known) : discard(known));
    policyOf(known.spec);
    await archiveNewestWal(context, opened, target);
    return confirmed(restoreCluster(known, target));
  });
}

/**
 * An empty or misplaced flag must not turn the restore of a table into that of its database, or of the whole cluster.
 * @throws PgcmError `usage`
 */
function partOf({ config, flags }: Context): 'drops' | 'database' | undefined {
  const has = (name: string): boolean => flags?.has(name) === true;
  const hasOther = config.into !== '' || config['from-backup'] !== '' || config.undo || config.discard;
  const isDrops = has('list-drops') && config['list-drops'];
  const isEmpty = (has('database') && config.database === '') || (has('table') && config.table.length === 0);
  const isStray = ['table', 'scratch-dir', 'accept-functions'].some(has) && !has('database');
  const fits = isDrops
    ? !hasOther && !has('to') && !has('table')
    : !has('since') && !isStray && (!has('database') || (!hasOther && config.to !== ''));
  if (isEmpty || !fits) throw new PgcmError('usage', USAGE);
  return isDrops ? 'drops' : has('database') ? 'database' : undefined;
}

/** Has the WAL archived that the target needs. */
async function backupsFor(context: Context, target: Target): Promise<ClusterBackups> {
  const { config, log, signal } = context;
  await requireOperator(config);
  const found = Promise.withResolvers<ClusterBackups>();
  await withCluster(context, 'backup', async (opened) => {
    const policy = policyOf(opened.known.spec);
    await archiveNewestWal(context, opened, target);
    const repository = await backupStoreOf(opened.etcd).repository(policy.repository, signal);
    const reading = await entitlementStore(opened.etcd, config, log).read(signal);
    const own = reading.kind === 'record' ? { ...reading.record, takesFormer: true } : undefined;
    found.resolve({ repository, own, scratch: policy.scratch });
    return 0;
  });
  return found.promise;
}

type RestoreWish = KindRequests['restore'] & { readonly summary: string; readonly loss: string };

function restoreCluster({ spec }: Coordination, target: Target): RestoreWish {
  const loss = `The whole cluster goes back to ${targetInWords(target)}. All databases lose every commit after that, including those made during the restore.
${KEPT}`;
  const again =
    spec?.restored === undefined
      ? ''
      : '\nAfterwards, --undo no longer leads to the data from before the last restore or undo. Only a restore to its time does.';
  const summary = `restore to ${describeTarget(target)}`;
  return { action: 'restore', summary, target: targetText(target), loss: loss + again };
}

function undo({ spec }: Coordination): RestoreWish {
  const { restored } = spec ?? {};
  if (restored === undefined)
    throw new PgcmError('refused', 'there is no restore to undo, or its old data was discarded');
  const loss = `The cluster returns to the data that it had before the restore or undo at ${localTime(new Date(restored.at))}. All databases lose every commit since then.
${KEPT}`;
  return { action: 'undo', summary: 'restore --undo', target: `undo:${restored.id}`, loss };
}

function discard(known: Coordination): RestoreWish {
  const { spec } = known;
  // After an unfinished refresh, a clone has old data even without backups.
  const policy = spec?.restored === undefined ? policyOf(spec) : spec.backup;
  const surplus = policy === undefined ? '' : describeSurplus(policy, newsOf(known).state?.backups ?? []);
  const loss = `The data from before each restore is deleted. Afterwards, pgcm restore --undo is not possible.${surplus && `\n${surplus}`}`;
  return { action: 'discard', summary: 'restore --discard', target: undefined, loss };
}
