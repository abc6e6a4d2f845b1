import { resolve } from 'node:path';
import process from 'node:process';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { describeTarget, type Target } from '../../domain/backup/restore-target.js';
import { PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { roundedSize } from '../../domain/sizes.js';
import { findDrops, type RecentDrop } from '../../operations/get-back/drops.js';
import { getBack, planPart, type PartWish } from '../../operations/get-back/get-back.js';
import { progressLine, withSteps, type OnProgress } from '../../util/tasks/progress.js';
import { shellQuoted } from '../../util/text/shell-word.js';
import { localTime } from '../../util/text/times.js';
import { becomeOwner } from '../backup/into.js';
import { targetInWords } from '../backup/target.js';
import type { CommandContext } from '../context.js';
import { describeOmission, detailsOf, summaryOf } from './report.js';

type Context = CommandContext<'restore'>;

/** What the cluster says about its backups. */
export type ClusterBackups = Pick<PartWish, 'repository' | 'own' | 'scratch'>;

async function asOwner<T>(
  { config, signal, stdout, stderr }: Context,
  backups: ClusterBackups,
  work: (site: ClusterBackups & Pick<PartWish, 'options' | 'onProgress'>) => Promise<T>,
): Promise<T> {
  if (config['postgres-data-dir'] === '')
    throw new PgcmError('refused', 'this host has no PostgreSQL. Run the command on the primary');
  const options = serverOptions(config);
  const scratch = config['scratch-dir'] === '' ? backups.scratch : resolve(config['scratch-dir']);
  if (process.getuid?.() === 0) await becomeOwner(undefined, signal);
  return withSteps(
    (progress) => (config.json ? stderr : stdout).write(`  ${progressLine(progress)}\n`),
    (onProgress: OnProgress) => work({ ...backups, scratch, options, onProgress }),
  );
}

/** `pgcm restore --database NAME`. */
export async function restorePart(
  context: Context,
  backups: ClusterBackups,
  target: Target,
): Promise<number> {
  const { config, flags, signal, stdout, stderr } = context;
  const { database } = config;
  const tables = flags?.has('table') === true ? config.table : [];
  const acceptsFunctions = config['accept-functions'] && flags?.has('accept-functions') === true;
  const isForced = config.force && flags?.has('force') === true;
  const wish = { target, database, tables, acceptsFunctions, isForced };
  if (target.kind === 'time')
    (config.json ? stderr : stdout).write(`The target is ${targetInWords(target)}.\n`);
  if (config['dry-run']) {
    const plan = await asOwner(context, backups, (site) => planPart({ ...site, ...wish }, signal));
    const copying =
      tables.length > 0
        ? `copy ${tables.join(', ')} into ${database}. Only then does it show whether the tables existed, and how large they are`
        : `copy the database ${plan.hasDatabase ? 'beside the present one' : 'into the cluster'}`;
    const message = `pgcm would restore ${roundedSize(plan.bytes)} of the backup ${plan.backup} into ${plan.folder}, replay to ${describeTarget(target)}, and ${copying}`;
    const json = { outcome: { result: 'done', message }, backup: plan.backup, scratch_bytes: plan.bytes };
    stdout.write(config.json ? `${JSON.stringify(json)}\n` : `Dry run: ${message}\n`);
    return 0;
  }
  const done = await asOwner(context, backups, (site) => getBack({ ...site, ...wish }, signal));
  for (const warning of done.warnings) stderr.write(`Warning: ${oneLine(warning)}\n`);
  const message = summaryOf(done, database, describeTarget(target));
  const json = {
    outcome: { result: 'done', message },
    ...{ backup: done.backup, database: done.database, rows: done.rows },
    tables: done.tables.map(({ name, restoredAs, rows }) => ({ name, restored_as: restoredAs, rows })),
    omissions: done.omissions.map((one) => ({
      ...{ code: one.code, object: one.object, text: describeOmission(one) },
      statements: one.statements ?? [],
    })),
    swap: done.swap,
  };
  stdout.write(config.json ? `${JSON.stringify(json)}\n` : `Done: ${message}.\n${detailsOf(done)}`);
  return 0;
}

const ACTIONS: Readonly<Record<RecentDrop['kind'], string>> = {
  'drop-database': 'DROP DATABASE',
  drop: 'DROP',
  truncate: 'TRUNCATE',
  rewrite: 'rewrite',
};

/** The last moment before the commit, as a value for --to. */
const momentBefore = ({ time }: RecentDrop): string =>
  localTime(new Date(Math.floor((time - 1) / 1_000)), (time - 1) % 1_000);

/** `pgcm restore --list-drops`. @param since in milliseconds */
export async function listDrops(context: Context, backups: ClusterBackups, since: number): Promise<number> {
  const { config, flags, signal, stdout, stderr } = context;
  const found = await asOwner(context, backups, (site) => findDrops(site, since, signal));
  const drops = found.drops.filter(
    ({ database }) => flags?.has('database') !== true || database === config.database,
  );
  if (found.failure !== undefined) stderr.write(`pgcm: the search has ended early: ${found.failure}\n`);
  const json = {
    since: new Date(found.since).toISOString(),
    drops: drops.map((one) => ({
      to: momentBefore(one),
      database: one.database,
      kind: one.kind,
      tables: one.tables,
    })),
  };
  const lines = drops.map((one) => {
    const tables = `${one.kind === 'drop' ? ', which also touched' : ' of'} ${one.tables.join(', ')}`;
    const what = oneLine(`${one.database}: ${ACTIONS[one.kind]}${one.tables.length === 0 ? '' : tables}`);
    return `--to ${shellQuoted(momentBefore(one)).padEnd(36)} ${what}\n`;
  });
  const span = `since ${localTime(new Date(found.since))}`;
  const text =
    lines.length === 0
      ? `The archive has no DROP and no TRUNCATE ${span}.\n`
      : `The last moment before each DROP and TRUNCATE ${span}. The WAL does not have the names of dropped tables.\n${lines.join('')}`;
  const further = found.since === since ? 'To look further back, add a span such as: --since 1d\n' : '';
  stdout.write(config.json ? `${JSON.stringify(json)}\n` : text + further);
  return found.failure === undefined ? 0 : 1;
}
