import {
  choice,
  count,
  flag,
  JsonRecord,
  list,
  object,
  text,
} from '../../adapters/etcd/stores/json-record.js';
import { SERVICE_ROLES } from '../../domain/cluster/services.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { endpointUri } from '../../domain/routing/connection-uri.js';
import { extraEndpoints, pooledEndpoint } from '../../setup/programs/endpoints.js';
import type { CommandContext } from '../context.js';
import { columns, plainUpTo } from '../text/format.js';
import { appendPasswords, type NewPassword } from '../../util/files/password-file.js';

/** What `pgcm database` prints. */

const MANY = 100_000;
const LONGEST_LINE = 10_000;

const name = (description: string) => text(200, description);

export const databaseChange = new JsonRecord(
  'change of a database',
  100_000_000,
  object({
    dry_run: flag('Whether the changes are only planned.'),
    changes: list(text(LONGEST_LINE, ''), MANY, 'What the command changes. Empty if it changes nothing.'),
    connections: list(
      object({
        database: name('Empty if a role has no database of its own.'),
        role: name('The role that logs in.'),
        purpose: choice(['migrations', 'application', 'reports'], 'It decides the endpoint.'),
        uri: text(1_000, 'The connection string, with `password` if there is one.'),
        password: text(100, 'Only if it is new, and without `--passwords-file`.').optional(),
      }),
      MANY,
      'How to connect.',
    ),
    notes: list(text(LONGEST_LINE, ''), MANY, 'The hosts that do not get the change, and what to do next.'),
  }),
);

export const databaseList = new JsonRecord(
  'list of databases',
  100_000_000,
  object({
    databases: list(
      object({
        name: name('The name of the database.'),
        size_bytes: count('Its size on the primary.'),
        owner: name('Its owner.'),
        is_open: flag('Whether every role has the privilege to connect.'),
        logins: list(name(''), MANY, 'The roles with a password that own it, or were granted `CONNECT`.'),
        pool_mode: name('`session`, `transaction` or `statement`.'),
        pool_size: count('The size of each pool, unless a role has its own.'),
        networks: list(name(''), MANY, 'From `--network`. Empty without it.'),
      }),
      MANY,
      'All but the templates.',
    ),
    second_logins: list(
      object({
        role: name('A role that was rotated.'),
        second: name('Its second login.'),
        with_password: list(name(''), 2, 'Those of the two that have a password, the newer first.'),
      }),
      MANY,
      'The results of `pgcm database rotate`.',
    ),
  }),
);

type Purpose = (typeof SERVICE_ROLES)[number]['purpose'];

export interface ServiceConnection {
  readonly database: string;
  readonly role: string;
  readonly purpose: Purpose;
}

export interface ChangeReport {
  readonly changes: readonly string[];
  readonly connections: readonly ServiceConnection[];
  readonly notes: readonly string[];
}

function uriOf({ database, role, purpose }: ServiceConnection, password: string | undefined): string {
  const endpoint = SERVICE_ROLES.find((one) => one.purpose === purpose)?.endpoint;
  const { port } = extraEndpoints.find((one) => one.name === endpoint) ?? pooledEndpoint;
  const uri = endpointUri({ host: 'localhost', port, user: role, database });
  return password === undefined ? uri : uri.replace('@', `:${password}@`);
}

/**
 * Prints the result, and hands the passwords over. This comes before PostgreSQL gets them. So whenever the command dies,
 * no role has a password that nobody knows.
 * @throws PgcmError `refused` if a password cannot be delivered
 */
export async function announce(
  { config, stdout }: CommandContext<'database'>,
  report: ChangeReport,
  passwords: readonly NewPassword[] = [],
): Promise<void> {
  const file = passwords.length === 0 ? '' : config['passwords-file'];
  if (file !== '') await appendPasswords(file, passwords);
  const shown = file === '' ? passwords : [];
  const connections = report.connections.map((one) => {
    const password = shown.find(({ role }) => role === one.role)?.password;
    return { ...one, uri: uriOf(one, password), password };
  });
  const kept =
    file === '' ? 'Save the passwords now. pgcm cannot show them again' : `The passwords are in ${file}`;
  const notes = [...(passwords.length === 0 ? [] : [kept]), ...report.notes];
  const result = { dryRun: config['dry-run'], changes: report.changes, connections, notes };
  const printed = config.json ? `${databaseChange.serialise(result)}\n` : inWords(result);
  try {
    if (shown.length > 0) stdout.makePrivate?.();
    if (shown.length > 0 && stdout.deliver !== undefined) await stdout.deliver(printed);
    else stdout.write(printed);
  } catch (error) {
    throw new PgcmError(
      'refused',
      `the passwords could not be printed, so none was set: ${describeError(error)}`,
    );
  }
}

function inWords({
  dryRun,
  changes,
  connections,
  notes,
}: Parameters<typeof databaseChange.serialise>[0]): string {
  const rows = connections.map(({ purpose, uri }) => [purpose, uri]);
  const paragraphs = [
    changes.length === 0
      ? ['This changes nothing.']
      : [dryRun ? 'Dry run. The changes would be:' : 'Changes:', ...changes.map((line) => `  ${line}`)],
    rows.length === 0 ? [] : columns(['FOR', 'CONNECTION STRING'], rows),
    notes,
  ];
  return paragraphs
    .filter((lines) => lines.length > 0)
    .map((lines) => lines.map((line) => `${plainUpTo(LONGEST_LINE, line)}\n`).join(''))
    .join('\n');
}

/** With --json, stdout has only the document. */
export function conclude({ config, stdout, stderr }: CommandContext<'database'>, sentence: string): number {
  (config.json ? stderr : stdout).write(`${plainUpTo(LONGEST_LINE, sentence)}\n`);
  return 0;
}
