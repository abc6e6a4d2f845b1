import { LocalRoleReader } from '../../adapters/postgres/client/local-role.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { PgcmError } from '../../domain/errors.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import { ownLoss } from '../../operations/recovery/installed.js';
import { accountFor, openReadOnly } from '../../operations/recovery/lost-data.js';
import { keptCommitsFile } from '../../operations/recovery/own-wal.js';
import { becomeOwner } from '../backup/into.js';
import type { Command, CommandContext } from '../context.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { refusing } from './commands.js';
import { howToSalvage, load, openForSaving, save } from './salvage-rows.js';
import { memberNotices } from '../../daemons/supervise/recovery.js';
import { requireRoot } from '../setup/setup.js';
import { describeAccess } from '../../domain/problems/members/access.js';

export const run: Command<'salvage'> = (context) => refusing(context.stderr, () => salvage(context));

async function salvage(context: CommandContext<'salvage'>): Promise<void> {
  const { config, log, signal, stdout } = context;
  const mode = modeOf(context);
  requireRoot('salvage');
  const options = serverOptions(config);
  if (mode === 'load') return load(context, options);
  const lost = await ownLoss(await memberNotices(config, log, false), options.stateDirectory);
  const kept = await keptCommitsFile(options).read();
  const name = lost?.name ?? (kept?.isGivenUp === false ? kept.name : undefined);
  if (name === undefined)
    throw new PgcmError(
      'refused',
      `${options.member} keeps no commits that the primary lacks, and has not heard that pgcm recover declared it lost. If it did, start pgcm-supervise here, and connect this host to the cluster. To see which member has such commits, run: pgcm status`,
    );
  const file = mode === 'save' ? await openForSaving(config.save) : undefined;
  await becomeOwner(undefined, signal);
  const commits = lost === undefined ? kept : await accountFor(options, lost, signal);
  if (commits !== undefined) stdout.write(`${describeLostCommits(commits)}.\n`);
  if (lost === undefined) await requireReplayed(options, signal);
  const { local } = lost === undefined ? options : await openReadOnly(options, signal);
  if (file === undefined) stdout.write(howToSalvage(name, local));
  else await save(context, local, file);
}

/** @throws PgcmError `usage` */
function modeOf({ config, flags }: CommandContext<'salvage'>): 'look' | 'save' | 'load' {
  const given = (['database', 'table', 'save', 'load'] as const).filter((name) => flags?.has(name));
  if (given.every((name) => config[name].length > 0)) {
    if (given.length === 0) return 'look';
    if (given.join() === 'database,table,save') return 'save';
    if (given.join() === 'load') return 'load';
  }
  throw new PgcmError(
    'usage',
    'usage: pgcm salvage [--database NAME --table TABLE... --save FILE | --load FILE]',
  );
}

/** A member that keeps commits runs as a standby that follows nobody. Its last commits show only after the replay. */
async function requireReplayed({ local, member }: ServerOptions, signal: AbortSignal): Promise<void> {
  const reader = new LocalRoleReader(local, () => undefined);
  const role = await reader.read(signal).finally(() => reader.close());
  if (role.kind === 'answered' && role.readsOwnWal !== true) return;
  const why = role.kind === 'failed' ? describeAccess(role) : 'it is replaying its WAL';
  throw new PgcmError(
    'unavailable',
    `PostgreSQL on ${member} cannot show them yet: ${why}. Check that pgcm-supervise runs here, and run pgcm salvage again. If that lasts, see docs/recover.md`,
  );
}
