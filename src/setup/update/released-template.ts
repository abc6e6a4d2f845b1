import { readGuarded } from '../../util/files/guarded-paths.js';
import { packageFile } from '../../util/files/package-root.js';

const CLIENT_TLS = `

; TLS for clients that ask for it.
client_tls_sslmode = allow
client_tls_ca_file = /etc/pgcm/tls/ca.crt
client_tls_cert_file = /etc/pgcm/tls/postgres.crt
client_tls_key_file = /etc/pgcm/tls/postgres.key`;

/**
 * The templates that `pgcm init` and `pgcm join` wrote in each release. They tell a default from a change by the site.
 * This is a record of the past, so it shares no code with bouncerTemplate(). Never edit an entry: only add new ones.
 * @param port the port of PostgreSQL
 */
export async function releasedTemplates(host: 'database' | 'app', port: number): Promise<readonly string[]> {
  const example = (
    await readGuarded(packageFile('templates', 'released', 'ac0a86a8.ini.template'))
  ).toString();
  const ac0a86a8 = example
    .replace('\napp = host={{.Host}} port=5432 dbname=app', `\n* = host={{.Host}} port=${port}`)
    .replace('{{/each}} port=5432', `{{/each}} port=${port}`)
    .replace('listen_addr = *', `listen_addr = ${host === 'app' ? 'localhost' : '*'}`)
    .replace('server_tls_sslmode = prefer', 'server_tls_sslmode = verify-full')
    .replace(
      ';server_tls_ca_file = /etc/pgbouncer/postgres-ca.crt',
      `server_tls_ca_file = /etc/pgcm/tls/ca.crt${host === 'app' ? '' : CLIENT_TLS}`,
    );
  return [ac0a86a8];
}
