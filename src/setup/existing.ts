import { readFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { PgcmError } from '../domain/errors.js';
import type { Place } from './cluster-secrets.js';
import { places } from './places.js';
import { sql } from './postgres.js';
import type { System } from './system.js';

/** An existing PostgreSQL instance that `pgcm init` takes over. */
export interface Existing {
  /** The major version of PostgreSQL. */
  readonly postgres: string;
  readonly place: Place;
}

const INCLUDE = `\n# Settings that only apply to one host, such as its certificate.\ninclude_if_exists '${places.postgresSettings}'\n`;

/** These rules come first in pg_hba.conf, so that no other rule refuses the members of the cluster. */
const OWN_RULES = `# Added by pgcm: the members of the cluster, and pgcm proxy.
host  all,replication  replicator  samenet  scram-sha-256
host  postgres         pgcm_proxy  samenet  scram-sha-256
`;

/** This rule comes last in pg_hba.conf. It lets PgBouncer connect on behalf of the clients. */
const CLIENT_RULE = `# Added by pgcm: clients of PgBouncer on all hosts.\nhost  all  all  samenet  scram-sha-256\n`;

/** Finds out how the server in `dataDirectory` is configured. @throws PgcmError `refused` if it is not running */
export async function findExisting(system: System, dataDirectory: string): Promise<Existing> {
  const lines = (await system.read(join(dataDirectory, 'postmaster.pid')))?.split('\n');
  const port = Number(lines?.[3]);
  if (lines === undefined || !Number.isInteger(port)) {
    throw new PgcmError(
      'refused',
      `PostgreSQL is not running in ${dataDirectory}. Start it, for example: systemctl start postgresql`,
    );
  }
  const config = await sql(system, port, 'SHOW config_file');
  const configFile = dirname(config) === dataDirectory ? '' : config;
  const postgres = (await readFile(join(dataDirectory, 'PG_VERSION'), 'utf8')).trim();
  return { postgres, place: { dataDirectory, configFile, port } };
}

/**
 * Checks that PostgreSQL listens on all addresses and has no custom certificate. pgcm does not change these two
 * settings itself. Changing listen_addresses needs a restart, and replacing a custom certificate could break clients.
 * @throws PgcmError `refused`, with a message that says what to do
 */
export async function checkExisting(system: System, { place: { port } }: Existing): Promise<void> {
  const show = (name: string): Promise<string> => sql(system, port, `SHOW ${name}`);
  if (!(await show('listen_addresses')).split(/, */).some((one) => one === '*' || one === '0.0.0.0')) {
    throw new PgcmError(
      'refused',
      'PostgreSQL on this host does not listen on all addresses, so standbys might be unable to connect. ' +
        'To change this and restart PostgreSQL, run: ' +
        `runuser -u postgres -- psql -p ${port} -c "ALTER SYSTEM SET listen_addresses = '*'" && systemctl restart postgresql`,
    );
  }
  const certificate = await show('ssl_cert_file');
  const isOwn = !/snakeoil|^server\.crt$/.test(certificate) && certificate !== places.postgresCert;
  if ((await show('ssl')) === 'on' && isOwn) {
    throw new PgcmError(
      'refused',
      `this PostgreSQL has a certificate of its own (${certificate}). pgcm would replace it. Clients that verify ` +
        'this certificate could then no longer connect. Set the cluster up by hand: docs/manual-setup.md',
    );
  }
}

/** Configures this PostgreSQL to accept connections from the other hosts, and to use the certificate of this host. */
export async function openExisting(system: System, { place: { port } }: Existing): Promise<void> {
  const show = (name: string): Promise<string> => sql(system, port, `SHOW ${name}`);
  await append(system, await show('config_file'), '', INCLUDE);
  await append(system, await show('hba_file'), OWN_RULES, CLIENT_RULE);
  await sql(system, port, 'SELECT pg_reload_conf()');
}

/**
 * Prepends `first` and appends `last` to a configuration file, unless the file already contains `last`. The file keeps
 * its owner and mode.
 */
async function append(system: System, path: string, first: string, last: string): Promise<void> {
  // The user postgres owns the file's directory, and could have replaced the file with a symbolic link. Root would
  // follow the link, and could read or overwrite any file. So access the file as postgres.
  const text = `${await system.run('cat', [path], { as: 'postgres' })}\n`;
  if (text.includes(last.trim())) return;
  await system.run('dd', [`of=${path}`, 'status=none'], { as: 'postgres', input: `${first}${text}${last}` });
}
