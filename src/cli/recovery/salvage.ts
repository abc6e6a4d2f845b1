import { LocalRoleReader } from '../../adapters/postgres/client/local-role.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { PgcmError } from '../../domain/errors.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import { ownLoss } from '../../operations/recovery/installed.js';
import { accountFor, openReadOnly } from '../../operations/recovery/lost-data.js';
import { keptCommitsFile } from '../../operations/recovery/own-wal.js';
import { becomeOwner } from '../backup/into.js';
import type { Command } from '../context.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { refusing } from './commands.js';
import { salvageSteps } from './salvage-steps.js';
import { memberNotices } from '../../daemons/supervise/recovery.js';
import { requireRoot } from '../setup/setup.js';
import { describeAccess } from '../../domain/problems/members/access.js';

export const run: Command<'salvage'> = ({ config, log, signal, stdout, stderr }) =>
  refusing(stderr, async () => {
    requireRoot('salvage');
    const options = serverOptions(config);
    const lost = await ownLoss(await memberNotices(config, log, false), options.stateDirectory);
    const kept = await keptCommitsFile(options).read();
    if (lost === undefined && kept?.isGivenUp === false) {
      await becomeOwner(undefined, signal);
      stdout.write(`${describeLostCommits(kept)}.\n`);
      await requireReplayed(options, signal);
      stdout.write(salvageSteps(kept.name, options.local, options.local));
      return;
    }
    if (lost === undefined)
      throw new PgcmError(
        'refused',
        `${options.member} keeps no commits that the primary lacks, and has not heard that pgcm recover declared it lost. If it did, start pgcm-supervise here, and connect this host to the cluster. To see which member has such commits, run: pgcm status`,
      );
    await becomeOwner(undefined, signal);
    stdout.write(`${describeLostCommits(await accountFor(options, lost, signal))}.\n`);
    const server = await openReadOnly(options, signal);
    stdout.write(salvageSteps(lost.name, server.local, options.local));
  });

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
