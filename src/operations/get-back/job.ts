import type { Room } from '../../adapters/postgres/disk/room.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import type { DumpedServer } from '../../adapters/postgres/transfer/definitions.js';
import { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { PgcmError } from '../../domain/errors.js';
import type { OnProgress } from '../../util/tasks/progress.js';

/** What the steps share that bring tables or a database into the running cluster. */

export interface CopyDestination {
  /** Those of the primary. */
  readonly options: ServerOptions;
  /** The caller watches it. */
  readonly room: Room;
  /** Copies rows although they get published. */
  readonly isForced: boolean;
  readonly onProgress: OnProgress;
  readonly signal: AbortSignal;
}

export interface GetBackJob extends CopyDestination {
  /** A private server with the old data. The job may change it. */
  readonly old: DumpedServer;
  readonly database: string;
  readonly acceptsFunctions: boolean;
}

/** Something that is not as it was. */
export interface Omission {
  readonly code:
    | 'dependent' // it was lost with the tables, and belongs to none of them
    | 'view' // the same, but it can be restored like a table
    | 'unfinished' // a step after the commit has failed
    | 'follows-old' // after the swap, it still refers to the replaced table
    | 'in-swap' // it needs a copy, so only the swap adds it
    | 'leaves' // a newer partition or child, which the swap sets aside
    | 'stays' // a subscription or a slot of the replaced database
    | 'rights' // the swap gives the copy those of today
    | 'past-rights' // those inside a database
    | 'trigger' // it differs between the copy and the present table
    | 'added' // the tables need it, and it had been dropped
    | 'refreshed' // a materialized view that reads today's data
    | 'unlogged'
    | 'role'
    | 'tablespace'
    | 'subscription';
  readonly object: string;
  readonly why?: string;
  /** What completes it. */
  readonly statements?: readonly string[];
}

export interface ReturnedTable {
  readonly name: string;
  readonly restoredAs: string;
  /** With those of its partitions and children. */
  readonly rows: number;
}

export interface Returned {
  /** The database that has the data now. */
  readonly database: string;
  readonly tables: readonly ReturnedTable[];
  readonly rows: number;
  readonly omissions: readonly Omission[];
  /** The statements that put the copy in the place of what has its name. Empty if the name was free. */
  readonly swap: readonly string[];
}

export const openCluster = (
  { options, signal }: Pick<CopyDestination, 'options' | 'signal'>,
  database = options.local.database,
): Promise<TransferSession> =>
  TransferSession.open({ ...options.local, database }, `PostgreSQL on ${options.member}`, signal);

export const openOld = (
  { old, signal }: Pick<GetBackJob, 'old' | 'signal'>,
  database: string,
): Promise<TransferSession> => TransferSession.open({ ...old.local, database }, 'the old data', signal);

/** @throws PgcmError `refused` on a standby */
export async function requirePrimary(cluster: TransferSession, member: string): Promise<void> {
  if ((await cluster.list<boolean>('SELECT pg_is_in_recovery()'))[0] === true)
    throw new PgcmError(
      'refused',
      `${member} is a standby. Run the command on the primary. To see which member that is, run: pgcm status`,
    );
}

export const databasesOf = (session: TransferSession): Promise<readonly string[]> =>
  session.list('SELECT datname FROM pg_database WHERE datconnlimit <> -2 ORDER BY 1');

export const encodingOf = async (session: TransferSession): Promise<string> =>
  (await session.list('SHOW server_encoding')).join();

const LONGEST_NAME = 63;

/** `name` with this ending, and with a number if that is taken. Adds the result to `taken`. */
export function unusedName(name: string, ending: string, taken: Set<string>): string {
  for (let number = 1; ; number += 1) {
    const end = `_${ending}${number === 1 ? '' : `_${number}`}`;
    const { read } = new TextEncoder().encodeInto(name, new Uint8Array(LONGEST_NAME - end.length));
    const candidate = name.slice(0, read) + end;
    if (taken.has(candidate)) continue;
    taken.add(candidate);
    return candidate;
  }
}

/** A name as SQL, with quotes only where PostgreSQL needs them. */
export const quoted = async (session: TransferSession, name: string): Promise<string> =>
  (await session.list('SELECT quote_ident($1)', name)).join();

/** Gives each of these schemas a new one beside it. Both names are SQL. Nothing is created. */
export async function schemasBeside(
  schemas: readonly string[],
  ending: string,
  ...sessions: readonly [TransferSession, ...TransferSession[]]
): Promise<(schema: string) => string> {
  const [first] = sessions;
  const taken = new Set<string>();
  for (const session of sessions)
    for (const name of await session.list('SELECT nspname FROM pg_namespace')) taken.add(name);
  const found = new Map<string, string>();
  for (const schema of new Set(schemas)) {
    const plain = (await first.list('SELECT (parse_ident($1))[1]', schema)).join();
    found.set(schema, await quoted(first, unusedName(plain, ending, taken)));
  }
  return (schema) => found.get(schema) ?? schema;
}
