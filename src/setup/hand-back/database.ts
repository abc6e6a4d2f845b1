import { STATISTICS_FUNCTION } from '../../adapters/postgres/roles/statistics-function.js';
import { join } from 'node:path';
import { describeError, hasCode } from '../../domain/errors.js';
import { PAUSABLE, Pauses } from '../../adapters/postgres/archive/archive-pauses.js';
import { quoteText, readSettings } from '../../adapters/postgres/settings/settings.js';
import { standbyUserOf, type ClusterSecrets } from '../certificates/cluster-secrets.js';
import { places } from '../places.js';
import { configFileOf, editAsPostgres } from '../programs/postgres-files.js';
import { sql } from '../programs/postgres.js';
import { configured } from '../programs/postmaster.js';
import type { System } from '../system.js';
import { ownRules, withoutInclude, withoutOwnRules } from '../takeover/own-lines.js';
import { withoutOwnSettings } from '../takeover/own-settings.js';
import { statePath } from '../../util/files/state-paths.js';
import { stateIn } from '../../util/files/state-reader.js';
import { slotNames } from '../../adapters/postgres/slots/slots.js';
import { HOST_ROLE_NAMES } from '../../adapters/postgres/roles/host-roles.js';
import { withHostRoles } from '../../domain/cluster/host-logins.js';

/**
 * Undoes pgcm's changes to the files of a stopped server, so that it starts as a primary. What the administrator has
 * changed since the takeover stays, so the old copies are of no use here.
 */
export async function restoreFiles(system: System, secrets: ClusterSecrets): Promise<void> {
  const data = secrets.place.dataDirectory;
  await restoreSettings(system, secrets);
  await system.run('rm', ['-f', '--', join(data, 'standby.signal')], { as: 'postgres' });
  await system.run('sync', ['--', data], { as: 'postgres' });
}

/** Takes pgcm's lines out of the configuration. `pgcm supervise` must have stopped, but PostgreSQL may run. */
export async function restoreSettings(system: System, secrets: ClusterSecrets): Promise<void> {
  const { place, takeover } = secrets;
  const data = place.dataDirectory;
  const rules = takeover === undefined ? [] : ownRules(takeover);
  await editAsPostgres(system, await configured(system, secrets, 'hba_file'), (text) =>
    withoutOwnRules(text, [...rules, ...rules.map(withHostRoles)]),
  );
  await editAsPostgres(system, configFileOf(secrets), withoutInclude);
  const [auto, now] = [join(data, 'postgresql.auto.conf'), await readSettings(data)];
  if ((await system.read(auto)) !== undefined) {
    await editAsPostgres(system, auto, (text) => withoutOwnSettings(text, now, takeover?.settings ?? {}));
  }
}

export interface Tidying {
  readonly system: System;
  readonly secrets: ClusterSecrets;
  readonly note: (text: string) => void;
}

/** Removes from the running server what only a cluster needs. */
export async function tidyDatabase({ system, secrets, note }: Tidying): Promise<void> {
  const run = (statements: string): Promise<string> => sql(system, secrets.place, statements);
  await resumeArchiving(secrets.place.dataDirectory, run);
  const standbys = await run('SHOW synchronous_standby_names');
  if (standbys !== '') {
    await run(`ALTER SYSTEM SET synchronous_standby_names = ''; SELECT pg_reload_conf()`);
    note(
      `Commits would wait for your standbys (${standbys}). When they are back, run: ALTER SYSTEM RESET synchronous_standby_names`,
    );
  }
  const file = statePath(places.state, 'slots');
  const slots = (stateIn((await system.read(file)) ?? '', file, 'slots', slotNames) ?? []).map(quoteText);
  await run(`SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
    WHERE slot_name IN (${slots.join(', ') || 'NULL'}) AND slot_type = 'physical' AND NOT active`);
  await dropOwnRoles({ system, secrets, note });
}

export async function dropOwnRoles({ system, secrets, note }: Tidying): Promise<void> {
  const run = (statements: string): Promise<string> => sql(system, secrets.place, statements);
  const drop = async (what: string, statements: string): Promise<void> => {
    try {
      await run(
        `SET synchronous_commit = local; SET client_min_messages = error; \\set VERBOSITY terse\n${statements}`,
      );
    } catch (error) {
      if (!hasCode(error, 'unavailable')) throw error;
      note(`${what} stays: ${describeError(error)}`);
    }
  };
  const functions = `pgcm.served_clients(), pgcm.clients(), pgcm.client_rules(), pgcm.access_rules(), pgcm.timeline_history(), ${STATISTICS_FUNCTION}`;
  await drop('The schema pgcm', `DROP FUNCTION IF EXISTS ${functions}; DROP SCHEMA IF EXISTS pgcm`);
  // Earlier releases did not note whether a server that they took over already had the role `replicator`.
  const isOwn = secrets.takeover !== undefined || secrets.place.dataDirectory.endsWith('/pgcm');
  if (!isOwn)
    note(
      'The role replicator stays. Unless you had it before pgcm, run: DROP OWNED BY replicator; DROP ROLE replicator',
    );
  const { sharesRole } = secrets.takeover ?? { sharesRole: false };
  for (const role of [
    ...(isOwn ? [standbyUserOf(secrets)] : []),
    ...((await run(HOST_ROLE_NAMES)).match(/\S+/g) ?? []),
    'pgcm_proxy',
    ...(sharesRole === true ? [] : ['pgcm']),
  ]) {
    if ((await run(`SELECT count(*) FROM pg_roles WHERE rolname = '${role}'`)) === '0') continue;
    // Unlike DROP OWNED, this cannot drop a table of the site. If DROP ROLE fails, nobody can use the old password.
    await drop(
      `The role ${role}, which can no longer log in,`,
      `ALTER ROLE ${role} NOLOGIN; ${revokeFrom(role)}; DROP ROLE ${role}`,
    );
  }
}

/** SQL that takes back pgcm's grants on PostgreSQL's own objects, which would prevent DROP ROLE. */
const revokeFrom = (role: string): string => `
  REVOKE CONNECT ON DATABASE postgres FROM ${role};
  REVOKE USAGE ON SCHEMA pg_catalog FROM ${role};
  DO $$ DECLARE granted text; BEGIN
    FOR granted IN
      SELECT CASE type WHEN 'function' THEN 'FUNCTION ' ELSE 'TABLE ' END || identity
      FROM (SELECT classid, objid FROM pg_shdepend JOIN pg_database d ON d.oid = dbid
            WHERE datname = current_database() AND refobjid = '${role}'::regrole AND deptype = 'a' OFFSET 0) AS own,
           pg_identify_object(classid, objid, 0)
      WHERE schema = 'pg_catalog' AND type IN ('function', 'table', 'view')
    LOOP EXECUTE 'REVOKE ALL ON ' || granted || ' FROM ${role}'; END LOOP;
  END $$`;

/** pgcm may have been stopped while it had paused the commands of the archive. */
export async function resumeArchiving(
  data: string,
  run: (statements: string) => Promise<string>,
): Promise<void> {
  const pauses = await Pauses.read(data);
  pauses.resume(...PAUSABLE);
  const statements: string[] = [];
  await pauses.alter({
    query: (statement: string) => {
      statements.push(statement);
      return Promise.resolve([]);
    },
  });
  if (statements.length > 0) await run(statements.join(';\n'));
}
