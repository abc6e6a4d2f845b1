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
 * This is a record of the past, so it shares no code with bouncerTemplate(). Never edit an entry: only add new ones.
 * @param port the port of PostgreSQL
 */
export async function releasedTemplates(host: 'database' | 'app', port: number): Promise<readonly string[]> {
  const written = async (commit: string, tls: string): Promise<string> =>
    (await readGuarded(packageFile('templates', 'released', `${commit}.ini.template`)))
      .toString()
      .replace('\napp = host={{.Host}} port=5432 dbname=app', `\n* = host={{.Host}} port=${port}`)
      .replace('{{/each}} port=5432', `{{/each}} port=${port}`)
      .replace('listen_addr = *', `listen_addr = ${host === 'app' ? 'localhost' : '*'}`)
      .replace('server_tls_sslmode = prefer', 'server_tls_sslmode = verify-full')
      .replace(
        ';server_tls_ca_file = /etc/pgbouncer/postgres-ca.crt',
        `server_tls_ca_file = /etc/pgcm/tls/ca.crt${tls}`,
      );
  const first = await written('ac0a86a8', host === 'app' ? '' : clientTls('postgres'));
  // Releases 0.2.0 to 0.6.0. Since 0.3.0, there is no logfile.
  const second = await written('40fa8987', clientTls(host === 'app' ? 'localhost' : 'postgres'));
  return [first, second, second.replace(/^logfile = .*\n/m, '')];
}
