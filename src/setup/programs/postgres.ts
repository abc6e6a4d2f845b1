import { env, execPath } from 'node:process';
import { CREATE_CLIENTS_FUNCTION } from '../../adapters/postgres/client/clients.js';
import { missingGrantsQuery } from '../../adapters/postgres/settings/privileges.js';
import type { CoordinationStore } from '../../domain/cluster/coordination.js';
import { PgcmError } from '../../domain/errors.js';
import { SESSION_OPTIONS } from '../../domain/routing/session-settings.js';
import { packageFile, programFile } from '../../util/files/package-root.js';
import {
  readSecrets,
  standbyUserOf,
  type ClusterSecrets,
  type Place,
} from '../certificates/cluster-secrets.js';
import { grantReservedSlots, withConnectionSlots } from '../init/connection-slots.js';
import { packagedServer } from '../packaging/local.js';
import { prepareFolders } from '../packaging/folders.js';
import type { FromBackup } from '../init/init-options.js';
import { installedPostgres } from '../host.js';
import { places } from '../places.js';
import { editAsPostgres } from './postgres-files.js';
import { insist } from '../steps.js';
import { CREATE_RULES_FUNCTION } from '../../adapters/postgres/roles/rules-function.js';
import { worldReadable, onlyPostgres, shellWord, type System } from '../system.js';
import { serverEffort } from './postmaster.js';
import { adviceForKept } from '../../domain/replication/lost-wal.js';
import { platform } from '../../util/this-platform.js';

const UNIT = 'pgcm-supervise';
const SEE_LOG_ADVICE = `Check the service log: journalctl --unit ${UNIT}`;

/** Runs `pgcm create`, which initializes the PostgreSQL data directory of a new cluster. */
export async function createDatabase(
  system: System,
  { passwords, place, postgres, takeover }: ClusterSecrets,
  backup?: FromBackup,
): Promise<void> {
  const { standbyPassword: password, kit } = places;
  // Only a clone has a new password. That of a kit may have been replaced: see `renewOutdatedPasswords`.
  const login = backup?.isClone === false ? [] : ['--standby-password-file', password];
  const files = ['--config-file', places.config, ...login];
  const restore = backup === undefined ? [] : ['--from-backup', kit, ...backup.flags];
  // With an empty data directory, `pgcm create` would take the newest server.
  const [newest] = await installedPostgres();
  const isOlder = backup === undefined && takeover === undefined && postgres !== newest;
  const programs = isOlder ? ['--postgres-bin-dir', `${platform.postgresRoot(postgres)}/bin`] : [];
  await system.write(password, `${passwords.standby}\n`, onlyPostgres);
  if (backup !== undefined) await system.write(kit, backup.kit, onlyPostgres);
  try {
    await system.run(execPath, [programFile(), 'create', ...files, ...programs, ...restore], {
      as: 'postgres',
      // The command itself ends work that stands still.
      timeout: Infinity,
      // The data must be where the service looks, which does not get these variables.
      environment: { ...env, PGCM_POSTGRES_DATA_DIR: undefined, PGCM_POSTGRES_PORT: undefined },
      what: 'pgcm create',
    });
  } finally {
    await system.run('rm', ['-f', password, kit]);
  }
  if (backup !== undefined || takeover !== undefined || place.configFile !== '') return;
  const change = (config: string): string => withConnectionSlots(config, Number(postgres));
  await editAsPostgres(system, `${place.dataDirectory}/postgresql.conf`, change);
}

/** Starts the service that runs PostgreSQL. If this host has no data, the service copies the data of the primary. */
export async function startSupervise(system: System): Promise<void> {
  const dropIn = '/etc/systemd/system/pgcm-supervise.service.d/native.conf';
  const settings = await system.read(packageFile('systemd', 'native.conf'));
  const hasChanged = await system.write(dropIn, settings ?? '', worldReadable);
  const secrets = await readSecrets(system);
  if (secrets !== undefined) {
    await prepareFolders(system, secrets.place);
    await packagedServer.guard(system, secrets);
  }
  if (hasChanged) await system.run('systemctl', ['daemon-reload']);
  await system.enable(UNIT);
}

/** Waits until PostgreSQL on this host is the primary. */
export async function waitForPrimary(system: System, server: Place, signal: AbortSignal): Promise<void> {
  const isPrimary = async (): Promise<boolean> =>
    (await sql(system, server, 'SELECT pg_is_in_recovery()')) === 'f';
  await insist(
    'waiting until PostgreSQL is the primary',
    { gauge: serverEffort(system, server.dataDirectory) },
    isPrimary,
    SEE_LOG_ADVICE,
    signal,
  );
}

/**
 * Waits until this standby receives WAL from the primary. Before that, it must copy the data of the primary, which can
 * take hours.
 * @throws PgcmError `unavailable` if the member has given up
 */
export async function waitForCopy(
  store: Pick<CoordinationStore, 'read'>,
  member: string,
  report: (progress: string) => void,
  signal: AbortSignal,
): Promise<void> {
  let said: string | undefined;
  let stopped: string | undefined;
  const hasEnded = async (): Promise<boolean> => {
    const { reports } = await store.read(signal);
    const own = reports.find(({ name }) => name === member);
    said = own && `${own.doing}${own.progress === undefined ? '' : ` (${own.progress})`}`;
    if (said !== undefined) report(said);
    if (own?.streams === true) return true;
    stopped =
      own?.keptCommits === undefined
        ? own?.stoppedCopy?.text
        : `${own.keptCommits.text}. ${adviceForKept(member)}. Then repeat pgcm join`;
    return stopped !== undefined;
  };
  // The member itself ends a copy that stands still, and begins another.
  await insist(
    'waiting for the base backup',
    { gauge: () => said, stall: 24 * 3_600_000 },
    hasEnded,
    SEE_LOG_ADVICE,
    signal,
  );
  if (stopped !== undefined) throw new PgcmError('unavailable', `${member}: ${stopped}`);
}

/** SQL to run before setting a password. It turns off statement logging for the session, and selects SCRAM hashes. */
export const PROTECT_PASSWORDS = `
  SET log_statement = none; SET log_min_duration_statement = -1; SET log_min_error_statement = panic;
  SET pg_stat_statements.track = none; SET password_encryption = 'scram-sha-256';`;

/**
 * Creates:
 * - the group `pgcm_proxy`, for the roles of the hosts
 * - the role `app` and the database `app`, for applications
 * - the function pgcm.clients. It selects the roles whose password hashes are copied to PgBouncer. An administrator
 *   can redefine the function to select other roles. So pgcm never replaces a function that already exists.
 */
export async function createRoles(system: System, secrets: ClusterSecrets): Promise<void> {
  const { passwords, place, takeover } = secrets;
  const create = (role: string, password: string): string => `
    DO $$ BEGIN
      IF NOT EXISTS (SELECT FROM pg_roles WHERE rolname = '${role}') THEN
        CREATE ROLE ${role} LOGIN PASSWORD '${password}';
      END IF;
    END $$;`;
  // With sync-mode=strict, the first host of a cluster would wait for a standby.
  const run = (statements: string): Promise<string> =>
    sql(system, place, `SET synchronous_commit = local; ${statements}`);
  await run(`
    DO $$ BEGIN IF to_regrole('pgcm_proxy') IS NULL THEN CREATE ROLE pgcm_proxy; END IF; END $$;
    ${CREATE_CLIENTS_FUNCTION}
    -- One transaction, because pgcm supervise makes the same grants as soon as the role has the schema.
    BEGIN;
    GRANT CONNECT ON DATABASE postgres TO pgcm_proxy;
    GRANT USAGE ON SCHEMA pgcm TO pgcm_proxy;
    ${missingGrantsQuery(standbyUserOf(secrets))} \\gexec
    COMMIT;
    -- Only the shared login of an earlier release calls the function itself.
    SELECT 'GRANT EXECUTE ON FUNCTION pgcm.clients() TO pgcm_proxy' FROM pg_roles WHERE rolname = 'pgcm_proxy' AND rolcanlogin \\gexec
    ${grantReservedSlots(['pgcm', 'pgcm_proxy', standbyUserOf(secrets)])}`);
  await run(CREATE_RULES_FUNCTION);
  // A role `app` of the site must not get a database that it did not have.
  if (takeover?.createsApp === false) return;
  if ((await sql(system, place, `SELECT count(*) FROM pg_database WHERE datname = 'app'`)) !== '0') return;
  // If the role `app` already exists, keep its password: applications may be using it.
  await run(`${PROTECT_PASSWORDS} ${create('app', passwords.app)}`);
  await run('CREATE DATABASE app OWNER app');
}

/** A PostgreSQL on this host. A port alone means that its socket is in the usual folder. */
export type Local = number | Pick<Place, 'port' | 'socketDir'>;

function addressOf(server: Local): readonly string[] {
  const { port, socketDir } = typeof server === 'number' ? { port: server, socketDir: undefined } : server;
  return [...(socketDir === undefined ? [] : ['-h', socketDir]), '-p', String(port)];
}

/** The command with which root opens psql as the superuser. For messages. */
export function psqlCommand(server: Local): string {
  return `runuser -u postgres -- psql ${addressOf(server).map(shellWord).join(' ')}`;
}

/** Runs statements as the superuser, on this host. */
export async function sql(
  system: System,
  server: Local,
  statements: string,
  database = 'postgres',
): Promise<string> {
  const options = `${SESSION_OPTIONS} -c default_transaction_read_only=off`;
  const address = addressOf(server);
  const args = [
    '-XAtqw',
    '-v',
    'ON_ERROR_STOP=1',
    ...address,
    '-U',
    'postgres',
    '-d',
    `dbname='${database.replace(/['\\]/g, '\\$&')}'`,
  ];
  try {
    return await system.run('env', [`PGOPTIONS=${options}`, 'psql', ...args], {
      as: 'postgres',
      input: `${statements};`,
      what: 'psql',
    });
  } catch (cause) {
    const problem = `pgcm could not run a statement in PostgreSQL on this host, port ${address.at(-1)}`;
    throw new PgcmError('unavailable', problem, { cause });
  }
}
