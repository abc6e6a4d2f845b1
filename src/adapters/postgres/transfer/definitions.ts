import { join } from 'node:path';
import { env } from 'node:process';
import { PgcmError } from '../../../domain/errors.js';
import { SESSION_OPTIONS } from '../../../domain/routing/session-settings.js';
import { exec, WHILE_ADVANCING } from '../../../util/exec.js';
import type { PostgresOptions } from '../client/connection.js';
import { parseDump, type LinkedEntry } from '../import/dump-output.js';
import { reasonIn } from '../process/programs.js';

export interface DumpedServer {
  readonly local: PostgresOptions;
  /** The dump is written there. */
  readonly folder: string;
  program(name: string): Promise<string>;
}

const MOST_CHARACTERS = 256 * 1_024 ** 2;

/** After these entries, the script logs in again. */
const RECONNECTS = /^DATABASE( PROPERTIES)?$/;

/**
 * The schema of a database as pg_dump writes it, with owners and privileges, but without subscriptions.
 * @param includesDatabase adds the entries that create the database, and give it its settings
 */
export async function readDefinitions(
  server: DumpedServer,
  database: string,
  includesDatabase: boolean,
  signal: AbortSignal,
): Promise<readonly LinkedEntry[]> {
  const { socketDir, port, user } = server.local;
  const what = 'reading the restored definitions';
  // In PGDATABASE, a name with "=" is not taken for a connection string.
  const environment = {
    ...{ PATH: env['PATH'], LC_ALL: 'C', PGOPTIONS: `${SESSION_OPTIONS} -c TimeZone=UTC -c lc_monetary=C` },
    ...{ PGHOST: socketDir, PGPORT: String(port), PGUSER: user, PGDATABASE: database },
  };
  const run = async (program: string, ...args: readonly string[]): Promise<string> => {
    const how = { signal, timeout: WHILE_ADVANCING, what, environment, maxOutput: MOST_CHARACTERS };
    const result = await exec(await server.program(program), args, how);
    if (result.status === 0) return result.stdout;
    throw new PgcmError('unavailable', `${what}: ${reasonIn({ ...result, stdout: '' })}`);
  };
  const file = join(server.folder, 'schema.dump');
  const dumping = ['--schema-only', '--no-subscriptions', '--format=custom', '--encoding=UTF8', '--no-sync'];
  await run('pg_dump', '--no-password', ...dumping, `--file=${file}`);
  const create = includesDatabase ? ['--create'] : [];
  const script = (section: string, ...more: readonly string[]): Promise<string> =>
    run('pg_restore', `--section=${section}`, ...more, '--verbose', '--file=-', file);
  const [list, before, after] = await Promise.all([
    run('pg_restore', '--list', ...create, file),
    script('pre-data', ...create),
    script('post-data'),
  ]);
  const lines = list.split('\n').filter((line) => /^\d+;/.test(line));
  const listed = new Map(lines.map((line) => [line.slice(0, line.indexOf(';')), line]));
  const parsed = [...parseDump(before, listed, false), ...parseDump(after, listed, true)];
  const entries = parsed.filter((entry) => entry !== undefined);
  // Otherwise a text that looks like a header would be cut in two, and its second half would run as SQL.
  if (parsed.length !== lines.length || entries.length !== lines.length)
    throw new PgcmError(
      'refused',
      `${what}: a function, a comment or a name contains lines of a dump ("-- TOC entry", "; Type: "). To get at the data, use: pgcm restore --into`,
    );
  return entries.map((entry) =>
    RECONNECTS.test(entry.type)
      ? { ...entry, sql: entry.sql.replace(/^\\(unrestrict|connect) [^]*/m, '') }
      : entry,
  );
}
