import type { MemberReport } from '../cluster/coordination.js';
import { outdated } from '../problems/findings/hosts.js';
import type { Problem } from '../problems/problem.js';
import type { ReplayBlocker } from '../replication/replay-blockers.js';
import type { KeptState, SessionUse } from '../routing/session-use.js';
import type { Milliseconds } from '../time.js';
import type { OpenTransaction } from './open-transaction.js';
import type { Statement } from './statements.js';

/**
 * What a member finds out about its configuration, disks, WAL archive and slots. These are plain facts:
 * src/checks/findings/ decides which of them are problems.
 */
export interface Checkup {
  /** The ID of the build of `pgcm supervise`. */
  readonly build: string;
  /** Whether pgcm starts and promotes this PostgreSQL. If so, pgcm has the rights to check everything. */
  readonly runsPostgres: boolean;
  /** The options of pgcm that should be the same on all members. */
  readonly options: readonly Setting[];
  readonly disks: readonly Disk[];
  /** The WAL files that this member wrote as the primary, and that pgcm still has to archive. */
  readonly spool: ArchiveQueue | undefined;
  /** Undefined if PostgreSQL did not answer. */
  readonly server: ServerCheckup | undefined;
  /** Why `server` is undefined. */
  readonly failure: string | undefined;
  readonly supplies: readonly Supply[];
  /** Only a primary that pgcm runs looks for them. */
  readonly leftovers: readonly Leftover[];
  /** Whether pg_rewind may have left rows in this data that the primary never had. Known only if pgcm runs PostgreSQL. */
  readonly dataOrigin: 'sound' | 'unchecked-rewind' | 'unknown';
  /** The role with which the members log in to each other. Only if pgcm runs PostgreSQL. */
  readonly standbyUser: string | undefined;
  /** Why a standby does not stream, from PostgreSQL's log. Only if pgcm runs PostgreSQL. */
  readonly receiverError: string | undefined;
}

/** Something that can run out, other than disk space. */
export interface Supply {
  readonly of: (typeof supplyKinds)[number];
  /** A folder for inodes, a database for the members of multixacts, and otherwise the name of the limit. */
  readonly place: string;
  readonly used: number;
  readonly limit: number;
}

/** What work has left behind that commits on its way, and was interrupted. */
export interface Leftover {
  readonly kind: (typeof leftoverKinds)[number];
  readonly database: string;
  /** Quoted for SQL. An application host does not get these names. */
  readonly name: Statement;
  /** The table of which `name` is a partition. */
  readonly parent: Statement;
}

export const leftoverKinds = [
  'invalid-index',
  'spare-index',
  'half-detached',
  'invalid-database',
  'disabled-triggers',
  'repack-trigger',
  'unknown',
] as const;

export const supplyKinds = ['inodes', 'open-files', 'processes', 'multixact-members', 'unknown'] as const;

export interface ServerCheckup {
  readonly configErrors: readonly ConfigError[];
  /** The settings whose value in the configuration files is not in effect until a restart. */
  readonly pendingRestart: readonly PendingSetting[];
  /** The settings that are not at their default, except those that differ between members by design. */
  readonly settings: readonly Setting[];
  /** What the files say about the same settings. Empty if that is not known. */
  readonly configured: readonly ConfiguredSetting[];
  /** The settings whose real value is not known now. They must not be compared with those of other members. */
  readonly uncompared: readonly string[];
  /** Whether default_transaction_read_only is on for the whole server. */
  readonly readOnly: boolean;
  /** Why the commits of this primary wait. Undefined if they do not. */
  readonly commitsWait: string | undefined;
  /** Where synchronous_commit is too weak to wait for a standby, such as `off for the role app`. */
  readonly weakCommits: readonly string[];
  readonly replayPaused: boolean;
  /** How far the standbys of this server are behind with their replay. */
  readonly replays: readonly Replay[];
  /** Undefined if this server does not archive. */
  readonly archive: ArchiveQueue | undefined;
  readonly slots: readonly Slot[];
  readonly connections: ConnectionSlots | undefined;
  /** The views and functions that pgcm's role may not use. */
  readonly denied: readonly string[];
  /** The rules of pg_hba.conf, in order. Empty if they are not known. */
  readonly accessRules: readonly AccessRule[];
  /** Who is connected from other hosts. */
  readonly logins: readonly RemoteLogin[];
  readonly sessionUses: readonly SessionUse[];
  readonly keptState: readonly KeptState[];
  readonly checksumFailures: readonly ChecksumFailures[];
  /** The oldest first. */
  readonly blockers: readonly LockBlocker[];
  /** The likeliest first. */
  readonly replayBlockers: readonly ReplayBlocker[];
  readonly idAges: readonly IdAge[];
  /** The oldest first. Lasting slots are in `slots`. */
  readonly horizonHolders: readonly HorizonHolder[];
  /** Who has been connected for some seconds, except pgcm. */
  readonly clients: readonly ClientGroup[];
  /** How many huge pages a server with large buffers would use, if it got none at its start. Otherwise 0. */
  readonly missingHugePages: number;
  /** The first roles that an md5 password keeps out of PgBouncer, quoted for SQL. Only on a primary that pgcm runs. */
  readonly md5Roles: readonly string[];
  /** The first privileged roles that no host serves. Only on a primary that pgcm runs. */
  readonly unservedRoles: readonly string[];
  readonly fullDatabases: readonly FullDatabase[];
}

/** A database that has reached the CONNECTION LIMIT which pgcm has given it. */
export interface FullDatabase {
  readonly name: string;
  readonly limit: number;
}

/** How many IDs PostgreSQL has assigned since the oldest one that VACUUM has not frozen. */
export interface IdAge {
  readonly of: (typeof idKinds)[number];
  /** The database that has this oldest ID. */
  readonly database: string;
  readonly age: number;
  /** The age at which PostgreSQL assigns no more of these IDs. */
  readonly stopAge: number;
}

export const idKinds = ['transaction', 'multixact', 'unknown'] as const;

/** Something that keeps VACUUM from removing and freezing the rows of later transactions. */
export interface HorizonHolder extends Omit<OpenTransaction, 'age' | 'state' | 'query'> {
  /** A `writer` has an old transaction ID, and a `reader` an old snapshot. `feedback` is a standby without a slot. */
  readonly kind: (typeof holderKinds)[number];
  /** The name of a prepared transaction, whose `pid` is 0. */
  readonly gid: string;
  /** In transactions. */
  readonly xminAge: number;
}

export const holderKinds = ['prepared', 'writer', 'reader', 'feedback'] as const;

/** The connections that have these properties in common. */
export interface ClientGroup extends Omit<OpenTransaction, 'pid' | 'age' | 'state' | 'query'> {
  readonly pids: readonly number[];
}

/** The holder of a lock for which others wait. It waits for no lock itself. */
export interface LockBlocker extends OpenTransaction {
  /** A `session` has no open transaction. `replay` holds the primary's locks on a standby. */
  readonly kind: (typeof blockerKinds)[number];
  /** The name of a prepared transaction, whose `pid` is 0. */
  readonly gid: string;
  /** The process ids of those that wait for it, directly or behind others. */
  readonly waiters: readonly number[];
}

export const blockerKinds = ['transaction', 'session', 'prepared', 'replay'] as const;

/** How often PostgreSQL has read a page with a wrong checksum, since its statistics were reset. */
export interface ChecksumFailures {
  /** Empty for the shared catalogs. */
  readonly database: string;
  readonly count: number;
  readonly lastAt: string;
}

/** A row of pg_hba_file_rules. */
export interface AccessRule {
  readonly type: string;
  readonly databases: readonly string[];
  readonly users: readonly string[];
  readonly address: string;
  readonly netmask: string;
  readonly method: string;
}

export interface RemoteLogin {
  readonly user: string;
  /** Empty for physical replication. */
  readonly database: string;
  readonly address: string;
}

export interface Setting {
  readonly name: string;
  /** A text that might contain a secret is replaced by a short checksum. */
  readonly value: string;
}

/** The line that decides a setting. `value` is spelled as in the file. */
export interface ConfiguredSetting extends Setting {
  /** Whether `value` is a checksum. */
  readonly isChecksum: boolean;
  readonly file: string;
  /** Whether any new value needs a restart. */
  readonly needsRestart: boolean;
  /** Whether a reload seems to be due for this line. */
  readonly isUnloaded: boolean;
}

export interface PendingSetting {
  readonly name: string;
  /** Whether the command line overrides the files. pgcm does this while a standby needs the primary's higher value. */
  readonly overridden: boolean;
}

export interface ConfigError {
  /** Empty if PostgreSQL names no file. */
  readonly file: string;
  /** 0 if the error concerns the whole file. */
  readonly line: number;
  readonly message: string;
  /**
   * - `reload`: PostgreSQL ignores every reload, and would not start.
   * - `start`: PostgreSQL would not start.
   * - `serving`: PostgreSQL would start, but other hosts could not connect.
   * - `none`: PostgreSQL ignores the line or the file, and works.
   */
  readonly prevents: 'reload' | 'start' | 'serving' | 'none';
}

export interface Disk {
  readonly holds: 'data' | 'wal';
  readonly path: string;
  /** In bytes. */
  readonly free: number;
  readonly size: number;
}

/** WAL files that wait to be archived. */
export interface ArchiveQueue {
  readonly files: number;
  /** How long the oldest file has waited. */
  readonly age: Milliseconds;
  /** Set if the last attempt failed. */
  readonly error: string | undefined;
}

/** The slots of max_connections. */
export interface ConnectionSlots {
  readonly used: number;
  readonly total: number;
  /** The last slots, which ordinary clients cannot take. */
  readonly reserved: number;
}

export interface Replay {
  /** The standby's application_name. */
  readonly name: string;
  readonly address: string;
  /** Bytes of WAL that the standby has received, but not replayed. */
  readonly backlog: number;
  /** How long ago the primary wrote the WAL that the standby replays now. */
  readonly delay: Milliseconds;
}

/** The connection that uses a slot. */
export type SlotHolder = Pick<OpenTransaction, 'pid' | 'user' | 'application' | 'address'>;

export interface Slot {
  readonly name: string;
  readonly logical: boolean;
  readonly active: boolean;
  /** Whether PostgreSQL keeps this slot in step with the slot of the primary (PostgreSQL 17 and later). */
  readonly synced: boolean;
  /** Whether this is a failover slot that pgcm makes the standbys copy. */
  readonly copied: boolean;
  /** For how many transactions the slot has held back VACUUM. */
  readonly xminAge: number;
  /** Bytes of WAL that the slot keeps. */
  readonly retained: number;
  /** Whether `retained` exceeds max_wal_size. */
  readonly oversized: boolean;
  readonly holder: SlotHolder | undefined;
}

/** The unlogged tables of a primary that are not empty, and what else in its databases no standby has. */
export interface UnloggedTables {
  /** The first tables, as DATABASE.SCHEMA.TABLE. */
  readonly names: readonly string[];
  readonly count: number;
  /** The databases in which pgcm could not look. */
  readonly skipped: readonly string[];
  /** The unlogged sequences that belong to no unlogged table. */
  readonly sequences?: SomeRelations | undefined;
  /** The tables with many changes that autovacuum has yet to handle. It knows of them only from the statistics. */
  readonly unvacuumed?: SomeRelations | undefined;
}

export interface SomeRelations {
  /** The first ones, as DATABASE.SCHEMA.NAME. */
  readonly names: readonly string[];
  readonly count: number;
}

/** Examines the PostgreSQL of one member, and changes nothing. */
export interface Doctor {
  /** Never fails: the result lacks what could not be found out. */
  checkup(signal: AbortSignal): Promise<Checkup>;
  unloggedTables(signal: AbortSignal): Promise<UnloggedTables>;
}

/** The alarms of etcd, such as NOSPACE. While any alarm is set, etcd refuses writes. */
export interface EtcdAlarms {
  list(signal: AbortSignal): Promise<readonly string[]>;
}

/** Returns how a member's report in etcd contradicts its running PostgreSQL, or undefined if it does not. */
export function whyOutdated(
  { state, streams }: Pick<MemberReport, 'state' | 'streams'>,
  { inRecovery, receiving }: { readonly inRecovery: boolean; readonly receiving: boolean },
): Problem | undefined {
  // PostgreSQL still answers queries in these states, so its answer contradicts nothing.
  if (state === 'hanging' || state === 'giving-up' || state === 'foreign') return undefined;
  const role = inRecovery ? 'standby' : 'primary';
  if (state !== role) return outdated('report-has-other-role', [], { state, role });
  return inRecovery && streams !== receiving
    ? outdated('report-has-other-stream', [], { streams })
    : undefined;
}
