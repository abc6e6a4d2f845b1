import { DEPARTURE } from '../../../adapters/pgbackrest/heartbeats.js';
import { PgBackRest } from '../../../adapters/pgbackrest/pgbackrest.js';
import { Connection } from '../../../adapters/postgres/client/connection.js';
import { withAnyConnection } from '../../../adapters/postgres/client/kept-connection.js';
import { forLongWork } from '../../../adapters/postgres/data/patience.js';
import type { ServerOptions } from '../../../adapters/postgres/options.js';
import { areKeptBy, readRoles, type RoleState } from '../../../adapters/postgres/roles/role-states.js';
import type { Target } from '../../../domain/backup/restore-target.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { parseSite, SITE_RECORD, type Site } from '../../backup/site-record.js';
import { findRoute } from '../route.js';
import type { SeparateServer } from '../separate-server.js';

/** Finds the roles that a cluster has today, so that older data does not bring back a password or a login. */

export interface PresentRoles {
  /** Undefined if nothing newer than the data is known. */
  readonly roles: readonly RoleState[] | undefined;
  readonly warnings: readonly string[];
  /** Set if the data's own roles may be outdated, and nothing better is known. */
  readonly areLost?: true;
}

/**
 * The record lags by up to a minute, so it counts only if it has changed after the end of the data.
 * @param end undefined if the data ends at an unknown time in the past
 */
export function recordedAfter(
  site: Site | undefined,
  end: Date | undefined,
): readonly RoleState[] | undefined {
  const { since = '', all } = site?.roles ?? {};
  return end === undefined || Date.parse(since) > end.getTime() ? all : undefined;
}

/** @param lastAt when the archive has last got WAL */
export const endOf = (target: Target, lastAt: Date): Date | undefined =>
  target.kind === 'time' ? target.time : target.kind === 'end' ? lastAt : undefined;

/** For restored data that runs. Undefined unless this start has replayed a commit. */
export async function lastCommitOf(
  server: Pick<SeparateServer, 'query'>,
  signal: AbortSignal,
): Promise<Date | undefined> {
  const sql = 'SELECT 1000 * extract(epoch FROM pg_last_xact_replay_timestamp())::float8 AS at';
  const at = (await server.query(sql, signal))[0]?.['at'];
  return typeof at === 'number' ? new Date(at) : undefined;
}

/** If the restore that is undone has taken the roles back in time, the present ones are older than those of the kept data. */
export function forUndoOf(id: string, present: PresentRoles): PresentRoles {
  if (present.roles === undefined || areKeptBy(present.roles, id)) return present;
  const warning =
    'passwords and logins return to those of the kept data, because the last restore or undo has not kept them. Repeat any change that you have made to them since';
  return { roles: undefined, warnings: [warning], areLost: true };
}

const IS_CURRENT = `SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming' UNION ALL SELECT WHERE NOT pg_is_in_recovery()`;

/** After a crash of its host, a restore goes on before the member's server answers again. */
const START_LIMIT: Milliseconds = 20_000;

export interface OwnRoles {
  readonly roles: readonly RoleState[] | undefined;
  /** Whether the server has the newest commits. */
  readonly isCurrent: boolean;
  /** Why there are no roles. */
  readonly why: string;
}

/** Reads the roles of this member's server. It waits only once for a server that is down or behind. */
export function ownRoleReader(
  options: ServerOptions,
  isEntitled: () => Promise<boolean>,
  signal: AbortSignal,
): () => Promise<OwnRoles> {
  const { local } = forLongWork(options);
  const ask = (): Promise<OwnRoles> =>
    withAnyConnection(local, signal, async (session) => ({
      isCurrent: (await session.query(IS_CURRENT)).length > 0 || (await isEntitled()),
      roles: await readRoles(session),
      why: '',
    })).catch((error: unknown) => ({ roles: undefined, isCurrent: false, why: describeError(error) }));
  let end: Milliseconds | undefined;
  return async () => {
    let own = await ask();
    end ??= monotonic() + START_LIMIT;
    while (!own.isCurrent && monotonic() < end && (await sleep(500, signal)) !== 'aborted') own = await ask();
    signal.throwIfAborted();
    if (own.isCurrent) end = undefined;
    return own;
  };
}

export const GO_BACK =
  'passwords and logins go back with the data. Change or end again those that were changed since';

export interface RoleQuestion {
  /** Undefined for an undo. */
  readonly target: Target | undefined;
  /** That of the restored data, once it is known. */
  readonly lastCommit: Date | undefined;
  readonly isForced: boolean;
}

/**
 * If this member's server is down, or may be far behind, the repository has what the last primary has saved.
 * @throws PgcmError `refused` if neither knows, unless the restore is forced
 */
export async function presentRoles(
  options: ServerOptions,
  { roles, isCurrent, why }: OwnRoles,
  question: RoleQuestion,
  signal: AbortSignal,
): Promise<PresentRoles> {
  const { member } = options;
  if (isCurrent) return { roles, warnings: [] };
  const saved = await savedRoles(new PgBackRest(options), question, signal).catch(() => undefined);
  signal.throwIfAborted();
  if (saved !== undefined) return saved;
  if (roles !== undefined)
    return { roles, warnings: [`passwords and logins are those of ${member}, which may be behind`] };
  if (question.isForced) return { roles: undefined, warnings: [GO_BACK], areLost: true };
  throw new PgcmError(
    'refused',
    `a restore keeps today's passwords and logins, but neither the repository nor ${member} has them: ${why}. To let old passwords and dropped roles work again, add --force`,
  );
}

async function savedRoles(
  tool: PgBackRest,
  { target, lastCommit }: RoleQuestion,
  signal: AbortSignal,
): Promise<PresentRoles | undefined> {
  // While backups are off, nobody renews the record.
  if ((await tool.list('', signal)).has(DEPARTURE)) return undefined;
  const site = parseSite((await tool.readText(SITE_RECORD, signal)) ?? '');
  if (site?.roles === undefined) return undefined;
  const end = target && endOf(target, (await findRoute(tool, { kind: 'end' }, signal)).lastAt);
  return {
    roles: recordedAfter(site, end ?? lastCommit),
    warnings: ["passwords and logins come from the repository, which may lack the primary's last minute"],
  };
}

const HOLD = `
  SET idle_in_transaction_session_timeout = '30s'; SET lock_timeout = '5s';
  BEGIN READ WRITE; LOCK pg_authid, pg_auth_members IN SHARE MODE`;

export interface RoleHold extends Pick<Connection, 'destroy'> {
  /** Begins its 30 s anew. @returns false if it has lapsed, or has never held */
  renew(): Promise<boolean>;
}

/**
 * Makes changes of roles wait until this member halts, so that none is acknowledged and then lost. Logins go on. PostgreSQL
 * ends the session after 30 s. On a standby, or behind an open transaction that has changed a role, it holds nothing.
 */
export async function holdRoles({ local }: ServerOptions, signal: AbortSignal): Promise<RoleHold> {
  const connection = Connection.start(local);
  const succeeds = async (sql: string): Promise<boolean> => {
    try {
      await connection.withTimeout(signal, async () => {
        await connection.ready();
        await connection.query(sql);
      });
      return true;
    } catch {
      connection.destroy();
      signal.throwIfAborted();
      return false;
    }
  };
  const holds = await succeeds(HOLD);
  return { destroy: () => connection.destroy(), renew: async () => holds && succeeds('SELECT') };
}
