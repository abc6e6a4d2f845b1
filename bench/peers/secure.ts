/** Gives the cluster of a peer what `pgcm init` sets up: TLS, SCRAM for the clients, archive_mode, and sized buffers. */
import { randomUUID } from 'node:crypto';
import type { Playground } from '../../playground/client.js';
import { shell } from '../backup/backups.js';
import { requireSizedBuffers, sql } from '../cluster/cluster.js';
import { primaryOf } from '../cluster/replication.js';
import { sharedBuffers } from '../common/hardware.js';

export const CLIENT_RULE = 'host all +app all scram-sha-256';

const TLS = '/var/lib/postgresql/server';

const settings = {
  shared_buffers: sharedBuffers,
  ssl: 'on',
  ssl_cert_file: `${TLS}.crt`,
  ssl_key_file: `${TLS}.key`,
  archive_mode: 'on',
  archive_command: 'true',
};

/**
 * Afterwards, PostgreSQL is stopped on all nodes, and the cluster manager starts it again.
 * @param addRule a shell command that puts CLIENT_RULE in front of a node's other access rules
 */
export async function secure(playground: Playground, addRule: string): Promise<void> {
  const password = randomUUID();
  await sql(playground, (await primaryOf(playground)).name, `alter role app password '${password}'`);
  const nodes = (await playground.hosts('postgres')).map(({ name }) => name);
  const key = `-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout ${TLS}.key`;
  for (const node of nodes) {
    await shell(playground, node, `openssl req -x509 ${key} -subj /CN=${node} -out ${TLS}.crt; ${addRule}`);
    for (const [name, value] of Object.entries(settings))
      await sql(playground, node, `alter system set ${name} = '${value}'`);
  }
  const { programs, data } = playground.postgres;
  await Promise.all(nodes.map((node) => shell(playground, node, `${programs}/pg_ctl stop --pgdata ${data}`)));
  playground.secureClients(password);
}

/** @throws unless the primary really has these settings, and clients really need the password */
export async function requireSecured(playground: Playground): Promise<void> {
  const query = `select current_setting('archive_mode') = 'on'
    and (select bool_and(ssl) from pg_stat_ssl join pg_stat_replication using (pid))
    and exists (select from pg_hba_file_rules where user_name = '{+app}' and auth_method = 'scram-sha-256')`;
  const { name } = await primaryOf(playground);
  if ((await sql(playground, name, query)).trim() !== 't')
    throw new Error(`${name} lacks TLS for its standbys, SCRAM or archive_mode`);
  await requireSizedBuffers(playground);
}
