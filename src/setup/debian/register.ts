import { basename, dirname } from 'node:path';
import { quoteSetting } from '../../adapters/postgres/settings/settings.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import { debianCluster, debianClusterOf, type DebianCluster } from './cluster.js';
import { endGuard } from './guard.js';
import { configFileOf, editAsPostgres } from '../programs/postgres-files.js';
import { configured } from '../programs/postmaster.js';
import type { System } from '../system.js';

export async function registerWithDebian(system: System, secrets: ClusterSecrets): Promise<DebianCluster> {
  const cluster = debianClusterOf(secrets.place) ?? (await register(system, secrets));
  if ((await system.read(cluster.startFile)) !== undefined) {
    await editAsPostgres(system, cluster.startFile, (text) => text.replace(/^([ \t]*)disabled\b/m, '$1auto'));
  }
  await endGuard(system, secrets);
  // Debian protects the packages of the servers that it knows from apt autoremove.
  await system.run('/usr/share/postgresql-common/pg_updateaptconfig', []);
  return cluster;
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
