import type { ArchiveQueue, Replay, Slot } from '../../../domain/checks/checkup.js';
import { standbysNeededBy, isBarrier } from '../../../domain/replication/synchronous-names.js';
import type { Milliseconds } from '../../../domain/time.js';
import { textOf, type Connection } from '../client/connection.js';
import { IS_COPIED } from '../client/slot-conditions.js';

/** The parts of a checkup that change while PostgreSQL works. The role needs pg_monitor. */

/** A commit counts as waiting if its statement is at least this old. */
const LONG_COMMIT: Milliseconds = 5_000;

const COMMITS = `
  SELECT current_setting('synchronous_standby_names') AS names,
         (SELECT count(*) FROM pg_stat_replication
          WHERE sync_state IN ('sync', 'quorum') AND state = 'streaming')::int AS standbys,
         (SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'
          AND clock_timestamp() - query_start > interval '${LONG_COMMIT} ms')::int AS waiting
  WHERE NOT pg_is_in_recovery()`;

export async function whyCommitsWait(connection: Connection): Promise<string | undefined> {
  const [row] = await connection.query(COMMITS);
  if (row === undefined) return undefined;
  const [names, standbys, waiting] = [textOf(row['names']), Number(row['standbys']), Number(row['waiting'])];
  if (isBarrier(names)) return 'pgcm blocks them until a standby has every commit and may be promoted';
  const needed = standbysNeededBy(names);
  if (standbys < needed) {
    return `synchronous_standby_names is '${names.slice(0, 200)}', but only ${standbys} of ${needed} standbys stream`;
  }
  return waiting === 0 ? undefined : `no standby has confirmed the commit of ${waiting} long statement(s)`;
}

const WEAK_COMMITS = `
  SELECT concat(split_part(setting, '=', 2), ' for ', COALESCE(NULLIF(concat_ws(' in ', 'the role ' || rolname,
                'the database ' || datname), ''), 'all roles')) AS place
  FROM pg_db_role_setting LEFT JOIN pg_database d ON d.oid = setdatabase LEFT JOIN pg_roles r ON r.oid = setrole,
       unnest(setconfig) AS setting
  WHERE setting ~* '^synchronous_commit=(off|false|no|0|local|remote_write)$'
  UNION ALL
  SELECT setting || ' for the server' FROM pg_settings
  WHERE name = 'synchronous_commit' AND source IN ('configuration file', 'command line')
    AND setting NOT IN ('on', 'remote_apply')
  ORDER BY 1 LIMIT 100`;

export async function weakCommits(connection: Connection): Promise<readonly string[]> {
  return (await connection.query(WEAK_COMMITS)).map(({ place }) => textOf(place));
}

const REPLAYS = `
  SELECT application_name, COALESCE(host(client_addr), '') AS address,
         GREATEST(0, pg_wal_lsn_diff(flush_lsn, replay_lsn))::float8 AS backlog,
         GREATEST(0, extract(epoch FROM replay_lag) * 1000)::float8 AS delay
  FROM pg_stat_replication WHERE replay_lsn IS NOT NULL ORDER BY 1 LIMIT 100`;

export async function replays(connection: Connection): Promise<readonly Replay[]> {
  return (await connection.query(REPLAYS)).map((row) => ({
    name: textOf(row['application_name']),
    address: textOf(row['address']),
    backlog: Number(row['backlog']),
    delay: Math.round(Number(row['delay'])),
  }));
}

const ARCHIVE = `
  SELECT count(*)::int AS files,
         GREATEST(0, extract(epoch FROM clock_timestamp() - min(modification)) * 1000)::float8 AS age,
         (SELECT last_failed_wal FROM pg_stat_archiver
          WHERE last_failed_time > COALESCE(last_archived_time, '-infinity')) AS failed
  FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'`;

export async function archiveQueue(connection: Connection): Promise<ArchiveQueue> {
  const [row = {}] = await connection.query(ARCHIVE);
  const [files, failed] = [Number(row['files']), textOf(row['failed'])];
  const error = files > 0 && failed !== '' ? `PostgreSQL could not archive ${failed}` : undefined;
  return { files, age: Math.round(Number(row['age'])), error };
}

const SLOTS = `
  SELECT slot_name::text, slot_type = 'logical' AS logical, active,
         to_jsonb(s) ->> 'synced' = 'true' AND wal_status <> 'lost' AS synced, ${IS_COPIED} AS copied,
         GREATEST(0, age(xmin), age(catalog_xmin)) AS xmin_age, retained::float8,
         retained > pg_size_bytes(current_setting('max_wal_size')) AS oversized,
         active_pid, pg_get_userbyid(usesysid)::text AS holder, application_name, host(client_addr) AS address
  FROM pg_replication_slots s LEFT JOIN pg_stat_get_activity(NULL) ON pid = active_pid, GREATEST(0, pg_wal_lsn_diff(
         CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_lsn() END, restart_lsn)) AS retained
  WHERE NOT temporary ORDER BY 1 LIMIT 1000`;

export async function slots(connection: Connection): Promise<readonly Slot[]> {
  return (await connection.query(SLOTS)).map((row) => ({
    name: textOf(row['slot_name']),
    logical: row['logical'] === true,
    active: row['active'] === true,
    synced: row['synced'] === true,
    copied: row['copied'] === true,
    xminAge: Number(row['xmin_age']),
    retained: Number(row['retained']),
    oversized: row['oversized'] === true,
    holder:
      row['active_pid'] === null
        ? undefined
        : {
            pid: Number(row['active_pid']),
            user: textOf(row['holder']),
            application: textOf(row['application_name']),
            address: textOf(row['address']),
          },
  }));
}
