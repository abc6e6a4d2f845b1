import { PgcmError } from '../../domain/errors.js';
import { linesOf } from '../../adapters/pgbouncer/endpoints/derive.js';
import { handOverPort } from '../../adapters/pgbouncer/port-handover.js';
import type { Command } from '../context.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';

export const run: Command<'hand-over-port'> = async ({ words: [ini] = [], signal, stdout }) => {
  if (ini === undefined) throw new PgcmError('usage', 'usage: pgcm hand-over-port FILE');
  const entries = linesOf((await readUserBytes(ini, { limit: LARGE_FILE, signal })).toString()).flatMap(
    ({ section, entry }) => (section === 'pgbouncer' && entry) || [],
  );
  const setting = (name: string): string | undefined => entries.findLast(({ key }) => key === name)?.value;
  const place = {
    socketDir: setting('unix_socket_dir') ?? '/tmp',
    port: Number(setting('listen_port') ?? 6432),
  };
  // PgBouncer's own system user needs no password for this login.
  const login = { user: 'pgbouncer', password: '', database: 'pgbouncer', timeout: 2_000 };
  await handOverPort({ ...place, ...login }, () => stdout.write('the port is free\n'), signal);
  return 0;
};
