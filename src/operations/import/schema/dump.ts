import { join } from 'node:path';
import { env } from 'node:process';
import { programOf, reasonIn } from '../../../adapters/postgres/process/programs.js';
import { exec, WHILE_ADVANCING, type ExecOptions } from '../../../util/exec.js';
import type { ImportTask } from '../task.js';
import type { ImportServer } from '../servers.js';
import { TransientError, OWN } from '../servers.js';
import { PgcmError } from '../../../domain/errors.js';
import { sourceAddress, AUTHORITY_FILE, conninfo } from '../source/addresses.js';
import { SESSION_OPTIONS } from '../../../domain/routing/session-settings.js';

/** Reads a schema with pg_dump, as one entry for each object. */

export interface DumpEntry {
  /** As pg_dump names it, such as TABLE, or FK CONSTRAINT. */
  readonly type: string;
  readonly name: string;
  /** Each is '' if it has none. A part of a table has the table's owner. */
  readonly schema: string;
  readonly owner: string;
  /** Its row in the catalogs of the dumped server. `catalog` is 0 for a property of another object, such as a comment. */
  readonly catalog: number;
  readonly oid: number;
  readonly sql: string;
  /** Whether pg_dump restores it after the rows, like an index or a trigger. */
  readonly isPostData: boolean;
}

export const keyOf = ({ type, name }: DumpEntry): string => `${type} ${name}`;

const HEADER =
  /^--\n-- TOC entry (\d+) \(class (\d+) OID (\d+)\)\n(?:-- Dependencies:.*\n)?-- Name: (.*); Type: ([A-Z ]+); Schema: (.*); Owner: -\n(?:-- Data Pos:.*\n)?--\n/gm;

/** This stands before the first table that it applies to. */
const ACCESS_METHOD = /^SET default_table_access_method = .*;\s*(?![^])/m;

/**
 * @param script the output of pg_restore --verbose
 * @param listed the lines of pg_restore --list, by their number
 * @returns undefined for an entry whose header is not as listed
 */
function parseDump(
  script: string,
  listed: ReadonlyMap<string, string>,
  isPostData: boolean,
): readonly (DumpEntry | undefined)[] {
  const headers = [...script.matchAll(HEADER)];
  const end = script.lastIndexOf('\n-- Completed on ');
  let before = script.slice(0, headers[0]?.index);
  let method = '';
  return headers.map((header, at) => {
    const [text, id = '', catalog = '', oid = '', name = '', type = '', schema = ''] = header;
    method = ACCESS_METHOD.exec(before)?.[0].trim() ?? method;
    before = script.slice(header.index + text.length, headers[at + 1]?.index ?? end);
    const sql = before.replace(ACCESS_METHOD, '').trim();
    const hasMethod = ['TABLE', 'MATERIALIZED VIEW'].includes(type) && !/^PARTITION BY /m.test(sql);
    const [line = '', start] = [listed.get(id), `${id}; ${catalog} ${oid} ${type} ${schema} ${name} `];
    if (!line.startsWith(start)) return undefined;
    return {
      type,
      name: schema === '-' ? name : `${schema}.${name}`,
      schema: schema === '-' ? '' : schema,
      owner: line.slice(start.length),
      catalog: Number(catalog),
      oid: Number(oid),
      sql: hasMethod ? `${method.replace('SET', 'SET LOCAL')}\n${sql}` : sql,
      isPostData,
    };
  });
}

const LEFT_OUT = [
  '--no-owner',
  '--no-privileges',
  '--no-publications',
  '--no-subscriptions',
  '--no-tablespaces',
];

/** The connection has broken, or a migration has got in the way. */
const PASSING =
  /terminating connection|closed|could not (receive|send)|connection to server|SSL SYSCALL|deadlock|relation .*does not exist|cache lookup|could not open relation/;

const MAX_SCHEMA_BYTES = 256 * 1_024 ** 2;

/** Both sides must print constants and names alike, and as pgcm's sessions read them. */
const DUMP_OPTIONS = `${SESSION_OPTIONS} -c TimeZone=UTC -c lc_monetary=C -c quote_all_identifiers=off`;

/** @param authorityFolder where the source's CA has been saved */
export async function dumpSchema(
  { options, access, signal }: ImportTask,
  server: ImportServer,
  database: string,
  authorityFolder = options.dataDirectory,
): Promise<readonly DumpEntry[]> {
  const { host, port, user, password } = server.login;
  const what = `reading the schema of ${database} on ${server.title}`;
  const run = async (
    program: string,
    args: readonly string[],
    more: Partial<ExecOptions>,
  ): Promise<string> => {
    const result = await exec(await programOf(options, program), [...args, ...LEFT_OUT], {
      what,
      signal,
      timeout: WHILE_ADVANCING,
      maxOutput: MAX_SCHEMA_BYTES,
      environment: { PATH: env['PATH'], LC_ALL: 'C', PGPASSWORD: password },
      ...more,
    });
    if (result.status === 0) return result.stdout;
    const reason = reasonIn({ ...result, stdout: '' });
    throw PASSING.test(reason) && !reason.includes('certificate')
      ? new TransientError(`${what}: ${reason}`)
      : new PgcmError('unavailable', `${what}: ${reason}`);
  };
  const address =
    server.side === 'source'
      ? sourceAddress(access.source, server.nameOf(database), join(authorityFolder, AUTHORITY_FILE))
      : { host, port, user, dbname: database };
  const target = conninfo({ ...address, application_name: server.tag, options: DUMP_OPTIONS });
  const dumpArgs = [
    '--dbname',
    target,
    '--no-password',
    '--schema-only',
    '--format=custom',
    '--encoding=UTF8',
    `--exclude-schema=${OWN}`,
  ];
  const input = Buffer.from(await run('pg_dump', dumpArgs, { encoding: 'latin1' }), 'latin1');
  const lines = (await run('pg_restore', ['--list'], { input }))
    .split('\n')
    .filter((line) => /^\d+;/.test(line));
  const listed = new Map(lines.map((line) => [line.slice(0, line.indexOf(';')), line]));
  const parsed: (DumpEntry | undefined)[] = [];
  for (const section of ['pre-data', 'post-data']) {
    const script = await run('pg_restore', [`--section=${section}`, '--verbose', '--file=-'], { input });
    for (const entry of parseDump(script, listed, section === 'post-data')) parsed.push(entry);
  }
  const entries = parsed.filter((entry) => entry !== undefined);
  // Otherwise a text that looks like a header would be cut in two, or taken for another kind of object.
  if (parsed.length !== lines.length || entries.length !== lines.length)
    throw new PgcmError(
      'refused',
      `${what}: a function, a comment or a name contains lines of a dump ("-- TOC entry", "; Type: "). Remove those`,
    );
  const isOwn = ({ type, name }: DumpEntry): boolean =>
    type === 'TRIGGER' ? name.endsWith(` ${OWN}`) : type === 'EVENT TRIGGER' && name === OWN;
  return entries.filter((entry) => !isOwn(entry) && !/^--.*$/.test(entry.sql));
}
