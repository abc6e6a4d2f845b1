import { LocalRoleReader } from '../../adapters/postgres/client/local-role.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { PgcmError } from '../../domain/errors.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import { ownLoss } from '../../operations/recovery/installed.js';
import { accountFor, openReadOnly } from '../../operations/recovery/lost-data.js';
import { keptCommitsFile } from '../../operations/recovery/own-wal.js';
import { shellWord } from '../../util/text/shell-word.js';
import { becomeOwner } from '../backup/into.js';
import type { Command } from '../context.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { refusing } from './commands.js';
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
      stdout.write(howToRead(kept.name, config['postgres-socket-dir'], options.local.port));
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
    stdout.write(howToRead(lost.name, server.folder, server.local.port));
  });

/** pg_dump has no option that leaves out the setval of a table's sequences, which would set them back in the cluster. */
export const dumpCommand = (address: string): string =>
  `pg_dump ${address} -a --inserts --on-conflict-do-nothing -t TABLE DATABASE | sed '/^-- Name: .*; Type: SEQUENCE SET;/,/^SELECT/d'`;

function howToRead(name: string, socket: string, port: number): string {
  const address = `-h ${shellWord(socket)} -p ${port}`;
  const as = 'runuser -u postgres -- env -C /';
  return `A read-only server has the data of ${name}. The cluster is unchanged.

Connect:      ${as} psql ${address} DATABASE
Get the rows: ${as} ${dumpCommand(address)}
Afterwards:   pgcm rejoin
`;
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
