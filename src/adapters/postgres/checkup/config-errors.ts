import type { ConfigError, PendingSetting } from '../../../domain/checks/checkup.js';
import { describeError } from '../../../domain/errors.js';
import { WITHOUT_LOG } from '../../../domain/routing/session-settings.js';
import { INSUFFICIENT_PRIVILEGE, sqlState, textOf, type Connection, type Row } from '../client/connection.js';

/** A line of the configuration files that no later line overrides. */
export interface FileSetting {
  readonly value: string;
  readonly file: string;
  readonly line: number;
}

/** Such a line, and what PostgreSQL knows about its setting. */
export interface KnownFileSetting extends FileSetting {
  /** Empty for the setting of a library that is not loaded. */
  readonly type: string;
  readonly needsRestart: boolean;
  readonly isUnloaded: boolean;
}

export interface FileSettings {
  readonly errors: readonly ConfigError[];
  readonly pending: readonly PendingSetting[];
  readonly values: ReadonlyMap<string, KnownFileSetting>;
}

/**
 * pg_file_settings has one error text for an invalid value and for a value that only needs a restart. PostgreSQL tells
 * the two apart in debug messages, which this query turns on for its own transaction.
 */
const FILE_SETTINGS = `${WITHOUT_LOG}
  SET LOCAL client_min_messages = debug3;
  SELECT f.sourcefile, f.sourceline, lower(f.name) AS name, f.setting, f.error, s.context, s.source, s.vartype,
         s.source IN ('default', 'configuration file') AND s.context <> 'postmaster' AND (
           s.sourcefile IS DISTINCT FROM f.sourcefile
           OR s.vartype <> 'bool' AND lower(f.setting) NOT IN (lower(s.setting), lower(current_setting(s.name)))) AS is_unloaded
  FROM pg_file_settings f LEFT JOIN pg_settings s ON lower(s.name) = lower(f.name) ORDER BY f.seqno`;

const NOT_APPLIED = 'setting could not be applied';
const REMOVED = /^parameter "(.+)" cannot be changed without restarting the server$/;
const CANT_CHANGE_RUNTIME_PARAM = '55P02';

/** A session checks these against the catalog of its own database. The postmaster accepts any value. */
const PER_DATABASE: ReadonlySet<string> = new Set([
  'default_table_access_method',
  'default_tablespace',
  'default_text_search_config',
  'temp_tablespaces',
]);

/** Reads postgresql.conf, the files that it includes, and postgresql.auto.conf, as they are on the disk now. */
export async function readFileSettings(connection: Connection): Promise<FileSettings> {
  const { rows, notices } = await connection.queryWithNotices(FILE_SETTINGS);
  const errors: ConfigError[] = [];
  const pending: PendingSetting[] = [];
  const values = new Map<string, KnownFileSetting>();
  for (const row of rows) {
    const [name, error] = [textOf(row['name']), textOf(row['error'])];
    const place = { file: textOf(row['sourcefile']), line: Number(row['sourceline'] ?? 0) };
    const known = {
      type: textOf(row['vartype']),
      needsRestart: row['context'] === 'postmaster',
      isUnloaded: row['is_unloaded'] === true,
    };
    if (name !== '') values.set(name, { ...place, ...known, value: textOf(row['setting']) });
    if (error === '' || PER_DATABASE.has(name)) continue;
    const removed = REMOVED.exec(error)?.[1];
    const notice = notices.find(({ message }) =>
      message
        .toLowerCase()
        .split(/[^\w.]+/)
        .includes(name),
    );
    if (removed !== undefined) pending.push({ name: removed, overridden: false });
    else if (error !== NOT_APPLIED) {
      const message = name === '' || error.includes(name) ? error : `${error} "${name}"`;
      errors.push({ ...place, message, prevents: 'reload' });
    } else if (row['context'] === 'postmaster' && notice?.code === CANT_CHANGE_RUNTIME_PARAM) {
      const overridden = row['source'] === 'command line';
      // pgcm turns hot_standby off to lower the limits in a promotion. It has no effect on a primary.
      if (!overridden || name !== 'hot_standby') pending.push({ name, overridden });
    } else
      errors.push({ ...place, message: notice?.message ?? `invalid value for ${name}`, prevents: 'start' });
  }
  return { errors, pending, values };
}

/** Since PostgreSQL 16, these files can include others, and the views have the column file_name. */
const FILE_NAME = (setting: string): string =>
  `COALESCE(to_jsonb(r) ->> 'file_name', current_setting('${setting}')) AS file`;

/** A line that was not parsed has no type. A line with both a type and an error can never match, but does no harm. */
const HBA = `SELECT ${FILE_NAME('hba_file')}, line_number, error, type IS NULL AS fatal FROM pg_hba_file_rules r`;
const IDENT = `SELECT ${FILE_NAME('ident_file')}, line_number, error FROM pg_ident_file_mappings r WHERE error IS NOT NULL`;

export async function hbaErrors(connection: Connection, file: string): Promise<readonly ConfigError[]> {
  const whole = (message: string): readonly ConfigError[] => [{ file, line: 0, message, prevents: 'start' }];
  const rows = await unlessUnreadable(connection, HBA);
  if (typeof rows === 'string') return whole(rows);
  if (rows.length === 0) return whole('the file contains no entries');
  return rows.filter((row) => row['fatal'] === true).map((row) => errorIn(row, 'start'));
}

/** Needs PostgreSQL 15. PostgreSQL starts in spite of these errors, but then knows no user name maps. */
export async function identErrors(connection: Connection, file: string): Promise<readonly ConfigError[]> {
  const rows = await unlessUnreadable(connection, IDENT);
  if (typeof rows === 'string') return [{ file, line: 0, message: rows, prevents: 'none' }];
  return rows.map((row) => errorIn(row, 'none'));
}

const UNDEFINED_FILE = '58P01';

/** Returns PostgreSQL's error if it cannot open the file behind a view. */
async function unlessUnreadable(connection: Connection, sql: string): Promise<readonly Row[] | string> {
  try {
    return await connection.query(sql);
  } catch (error) {
    // A file that PostgreSQL may not read has the same SQLSTATE as a view that the role may not read. Only the latter
    // is raised by the code that checks privileges.
    const isFromPrivileges = error instanceof Error && 'file' in error && error.file === 'aclchk.c';
    const state = sqlState(error);
    if (state === UNDEFINED_FILE || (state === INSUFFICIENT_PRIVILEGE && !isFromPrivileges)) {
      return describeError(error);
    }
    throw error;
  }
}

function errorIn(row: Row, prevents: ConfigError['prevents']): ConfigError {
  // This one message quotes an option of the line, which can be a part of a password.
  const message = textOf(row['error']).replace(/(not in name=value format).*/s, '$1') || 'invalid line';
  return { file: textOf(row['file']), line: Number(row['line_number'] ?? 0), message, prevents };
}
