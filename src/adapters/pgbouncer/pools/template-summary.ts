import { createHash } from 'node:crypto';
import type { Setting } from '../../../domain/checks/checkup.js';
import { linesOf, settingsOf } from '../endpoints/derive.js';

/** Other values are only hashed, because application hosts can read the summary. */
const NAMED: readonly string[] = [
  ...['auth_type', 'client_tls_sslmode', 'server_tls_sslmode', 'pool_mode', 'server_reset_query_always'],
  ...['default_pool_size', 'max_db_connections', 'max_user_connections', 'max_client_conn'],
];

/** Addresses and files are each host's own. */
const OF_HOST = /^(listen_(addr|port)|unix_socket_.*|.*file|peer_id|syslog.*)$/;

/** What must be the same in the pgbouncer.ini of all hosts. The order of the lines and the comments do not count. */
export function summaryOf(ini: string): readonly Setting[] {
  const settings = Object.entries(settingsOf(ini)).filter(([name]) => !OF_HOST.test(name));
  const others = settings.filter(([name]) => !NAMED.includes(name)).map((one) => one.join('='));
  const ofSection = (name: string): readonly string[] =>
    linesOf(ini).flatMap(({ section, entry }) => {
      if (section !== name || entry === undefined) return [];
      const parameters = entry.value.replace(/\bpassword\s*=\s*('(?:[^']|'')*'|\S*)/g, '').trim();
      return `${entry.key} ${parameters.split(/\s+/).sort().join(' ')}`;
    });
  return [
    ...settings.filter(([name]) => NAMED.includes(name)).map(([name, value]) => ({ name, value })),
    ...['databases', 'users'].map((name) => ({ name: `[${name}]`, value: hashOf(ofSection(name)) })),
    { name: '[pgbouncer]', value: hashOf(others) },
  ];
}

const hashOf = (lines: readonly string[]): string =>
  createHash('sha256').update(lines.toSorted().join('\n')).digest('hex').slice(0, 8);
