import { readGuarded } from '../../util/files/guarded-paths.js';
import { packageFile } from '../../util/files/package-root.js';

const clientTls = (name: string): string => `

; TLS for clients that ask for it.
client_tls_sslmode = allow
client_tls_ca_file = /etc/pgcm/tls/ca.crt
client_tls_cert_file = /etc/pgcm/tls/${name}.crt
client_tls_key_file = /etc/pgcm/tls/${name}.key`;

/**
 * The templates that `pgcm init` and `pgcm join` wrote in each release. They tell a default from a change by the site.
 * This is a record of the past, so it shares no code with bouncerTemplate().
 * @param port the port of PostgreSQL
 */
export async function releasedTemplates(host: 'database' | 'app', port: number): Promise<readonly string[]> {
  const written = (await readGuarded(packageFile('templates', 'released', '40fa8987.ini.template')))
    .toString()
    .replace('\napp = host={{.Host}} port=5432 dbname=app', `\n* = host={{.Host}} port=${port}`)
    .replace('{{/each}} port=5432', `{{/each}} port=${port}`)
    .replace('listen_addr = *', `listen_addr = ${host === 'app' ? 'localhost' : '*'}`)
    .replace('server_tls_sslmode = prefer', 'server_tls_sslmode = verify-full')
    .replace(
      ';server_tls_ca_file = /etc/pgbouncer/postgres-ca.crt',
      `server_tls_ca_file = /etc/pgcm/tls/ca.crt${clientTls(host === 'app' ? 'localhost' : 'postgres')}`,
    );
  // Release 0.2.0, and 0.3.0 to 0.6.0. A template of 0.1.0 gets the reset that it lacks, and keeps its other values.
  return [written, written.replace(/^logfile = .*\n/m, ''), written.replace(/^server_reset_query.*\n/gm, '')];
}
