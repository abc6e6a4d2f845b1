import { basename, dirname } from 'node:path';
import { quoteSetting } from '../../adapters/postgres/settings/settings.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import { debianCluster, debianClusterOf, type DebianCluster } from '../debian/cluster.js';
import { endGuard } from '../debian/guard.js';
import { editAsPostgres } from '../programs/postgres-files.js';
import { sql } from '../programs/postgres.js';
import { configured, serverEffort } from '../programs/postmaster.js';
import { insist } from '../steps.js';
import type { System } from '../system.js';
import { configFileOf, type Tidying } from './database.js';

/** Lets Debian's service run the server, now and at every boot. */
export async function startWithDebian(given: Tidying & { readonly signal: AbortSignal }): Promise<void> {
  const { system, secrets, note, signal } = given;
  const cluster = debianClusterOf(secrets.place) ?? (await register(system, secrets));
  if ((await system.read(cluster.startFile)) !== undefined) {
    await editAsPostgres(system, cluster.startFile, (text) => text.replace(/^([ \t]*)disabled\b/m, '$1auto'));
  }
  await endGuard(system, secrets);
  // Debian protects the packages of the servers that it knows from apt autoremove.
  await system.run('/usr/share/postgresql-common/pg_updateaptconfig', []);
  const advancing = { gauge: serverEffort(system, secrets.place.dataDirectory) };
  await system.run('systemctl', ['start', cluster.unit], { timeout: { advancing } });
  const isWritable = async (): Promise<boolean> =>
    (await sql(system, secrets.place, 'SELECT pg_is_in_recovery()')) === 'f';
  const advice = `To see why, run: journalctl --unit ${cluster.unit}. Then run pgcm leave again`;
  await insist(`starting PostgreSQL with ${cluster.unit}`, advancing, isWritable, advice, signal);
  note(
    `${cluster.unit} runs the database now, and starts it at boot. Its configuration is in ${cluster.folder}.`,
  );
  note(
    `Clients must connect to the port ${secrets.place.port}. The server no longer has a certificate of the cluster's CA.`,
  );
}

const SNAKEOIL = {
  cert: '/etc/ssl/certs/ssl-cert-snakeoil.pem',
  key: '/etc/ssl/private/ssl-cert-snakeoil.key',
};

/**
 * Makes a server known to Debian, and leaves its files where they are. pg_createcluster would move them, and if it fails,
 * it deletes the data.
 */
async function register(system: System, secrets: ClusterSecrets): Promise<DebianCluster> {
  const { postgres, place, takeover } = secrets;
  const data = `data_directory = ${quoteSetting(place.dataDirectory)}\n`;
  // Debian's unit does not work with a dash in the name.
  const base = basename(place.dataDirectory).replace(/\W/g, '_');
  let name = base;
  for (let number = 2; ; number += 1) {
    const found = await system.read(`${debianCluster(postgres, name).folder}/postgresql.conf`);
    if (found === undefined || found.includes(data)) break;
    name = `${base}_${number}`;
  }
  const cluster = debianCluster(postgres, name);
  // A server that pgcm has created has no certificate of its own. Its clients may require TLS.
  const getsTls =
    takeover === undefined && (await system.succeeds('test', ['-r', SNAKEOIL.key], { as: 'postgres' }));
  const path = async (setting: string): Promise<string> =>
    `${setting} = ${quoteSetting(await configured(system, secrets, setting))}\n`;
  const text = [
    "# Written by pgcm leave, so that Debian's tools find this server. Its settings are in the included file.\n",
    getsTls ? `ssl = on\nssl_cert_file = '${SNAKEOIL.cert}'\nssl_key_file = '${SNAKEOIL.key}'\n` : '',
    `include ${quoteSetting(configFileOf(secrets))}\n`,
    ...[data, await path('hba_file'), await path('ident_file')],
    `external_pid_file = '/var/run/postgresql/${postgres}-${name}.pid'\n`,
  ].join('');
  const owner = 'postgres:postgres';
  for (const folder of [dirname(cluster.folder), cluster.folder])
    await system.folder(folder, { owner, mode: 0o755 });
  await system.create(cluster.startFile, 'auto\n', { owner, mode: 0o644 });
  await system.create(`${cluster.folder}/postgresql.conf`, text, { owner, mode: 0o644 });
  return cluster;
}
