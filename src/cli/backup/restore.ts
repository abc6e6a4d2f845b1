import type { Own } from '../../operations/restore/route.js';
import type { Repository } from '../../domain/backup/backup.js';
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

async function restore(context: Context): Promise<number> {
  const { config } = context;
  requireWholeSource(config, context.flags);
  const kit = config['from-backup'];
  const modes = [config.to !== '', config.undo, config.discard].filter(Boolean);
  if (config.into !== '' && modes.length === 0 && kit === '') return startAgain(context);
  if (modes.length !== 1 || (config.into !== '' && config.to === '') || (kit !== '' && config.into === ''))
    throw new PgcmError(
      'usage',
      'usage: pgcm restore --to TIME [--into DIRECTORY [--from-backup KIT]] | --into DIRECTORY | --undo | --discard',
    );
  const target = config.to === '' ? undefined : parseTarget(config.to, new Date());
  if (target !== undefined && kit !== '')
    return restoreInto(context, (await sourceKit(config)).repository, target);
  await requireOperator(config);
  let repository: Repository | undefined;
  let own: Own | undefined;
  const status = await withCluster(context, 'backup', async (opened) => {
    const { known } = opened;
    const confirmed = ({ loss, ...wish }: RestoreWish): Promise<number> =>
      requestConfirmed(context, opened, { ...wish, kind: 'restore', isForced: config.force }, loss);
    if (target === undefined) return confirmed(config.undo ? undo(known) : discard(known));
    const policy = policyOf(known.spec);
    await archiveNewestWal(context, opened, target);
    if (config.into === '') return confirmed(restoreCluster(known, target));
    repository = await backupStoreOf(opened.etcd).repository(policy.repository, context.signal);
    const reading = await entitlementStore(opened.etcd, config, context.log).read(context.signal);
    if (reading.kind === 'record') own = { ...reading.record, takesFormer: true };
    return 0;
  });
  return target === undefined || repository === undefined
    ? status
    : restoreInto(context, repository, target, own);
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
