import type { ConfiguredServer } from '../../domain/routing/endpoints.js';
import { sampleView } from '../templates/template-names.js';
import { NO_STANDBY } from './endpoints/read-only-ini.js';
import { connectionValue, databaseEntries, leadsTo } from './ini.js';
import type { PgBouncerIni } from './pgbouncer-ini.js';
import { pastRelay } from './relayed/lane-text.js';

/**
 * Where the file of an endpoint sends the clients of this cluster. SHOW DATABASES cannot tell, because it lacks the
 * entry `*`. The template shows which entries belong to the cluster.
 */
export function configuredServers(
  ini: string,
  template: Pick<PgBouncerIni, 'render'>,
): readonly ConfiguredServer[] {
  const view = sampleView();
  const { databases, otherwise } = leadsTo(template.render(view), view.host);
  const entries = new Map(databaseEntries(pastRelay(ini)));
  const [entry] = [['*', otherwise] as const, ...databases].flatMap(([name, host]) =>
    host === view.host ? (entries.get(name) ?? []) : [],
  );
  if (entry === undefined || entry.includes(NO_STANDBY)) return [];
  const port = Number(connectionValue(entry, 'port') ?? 5432);
  // `withDetour` quotes the host.
  const mayBeForeign = entry.includes("host='");
  return (connectionValue(entry, 'host')?.split(',') ?? []).map((host) => ({
    host: host.trim(),
    port,
    mayBeForeign,
  }));
}
