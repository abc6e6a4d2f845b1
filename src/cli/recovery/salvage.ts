import { PgcmError } from '../../domain/errors.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import { ownLoss } from '../../operations/recovery/installed.js';
import { accountFor, openReadOnly } from '../../operations/recovery/lost-data.js';
import { shellWord } from '../../util/text/shell-word.js';
import { becomeOwner } from '../backup/into.js';
import type { Command } from '../context.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { refusing } from './commands.js';
import { memberNotices } from '../../daemons/supervise/recovery.js';
import { requireRoot } from '../setup/setup.js';

export const run: Command<'salvage'> = ({ config, log, signal, stdout, stderr }) =>
  refusing(stderr, async () => {
    requireRoot('salvage');
    const options = serverOptions(config);
    const lost = await ownLoss(await memberNotices(config, log, false), options.stateDirectory);
    if (lost === undefined)
      throw new PgcmError(
        'refused',
        `${options.member} has not heard that pgcm recover declared it lost. If it did, start pgcm-supervise here, and connect this host to the cluster`,
      );
    await becomeOwner(undefined, signal);
    stdout.write(`${describeLostCommits(await accountFor(options, lost, signal))}.\n`);
    const server = await openReadOnly(options, signal);
    const address = `-h ${shellWord(server.folder)} -p ${server.local.port}`;
    const as = 'runuser -u postgres -- env -C /';
    stdout.write(`A read-only server has the data of ${lost.name}. The cluster is unchanged.

Connect:      ${as} psql ${address} DATABASE
Get the rows: ${as} pg_dump ${address} -a --inserts --on-conflict-do-nothing -t TABLE DATABASE
Afterwards:   pgcm rejoin
`);
  });
