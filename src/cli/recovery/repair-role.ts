import { getuid } from 'node:process';
import { repairStandbyRole } from '../../adapters/postgres/roles/standby-role.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { PgcmError } from '../../domain/errors.js';
import { becomeOwner } from '../backup/into.js';
import type { Command } from '../context.js';
import { refusing } from './commands.js';

export const run: Command<'repair-role'> = ({ config, signal, stdout, stderr }) =>
  refusing(stderr, async () => {
    if (config['postgres-data-dir'] === '')
      throw new PgcmError(
        'refused',
        'pgcm does not run PostgreSQL on this host. If it runs the primary, run this command there',
      );
    const options = serverOptions(config);
    // PostgreSQL admits its superuser by the system user that connects.
    if (getuid?.() === 0) await becomeOwner(undefined, signal);
    const hasPassword = await repairStandbyRole(options, signal);
    const password = hasPassword
      ? 'with the password that this host has for it'
      : 'and keeps its password, because standby-conninfo names no passfile';
    stdout.write(
      `The role ${options.standbyUser} may log in and replicate, ${password}. To check, run: pgcm status\n`,
    );
  });
