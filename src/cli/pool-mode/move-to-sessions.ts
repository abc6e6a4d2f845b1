import { ConsoleClient } from '../../adapters/pgbouncer/console-connection.js';
import { loadConfig } from '../../config/load.js';
import type { Config } from '../../config/options.js';
import { coordinationStore, openEtcd } from '../../daemons/parts.js';
import { silentLog } from '../../domain/log.js';
import { poolRulesOf } from '../../domain/operations/spec-pools.js';
import { whyNoSessions, type SessionObstacle } from '../../domain/relay/session-fit.js';
import { places } from '../../setup/places.js';
import { pooledConsole } from '../../setup/update/running-bouncer.js';
import { WHAT_POOLING_DROPS } from './modes.js';
import { poolSources } from '../operations/pool-sources.js';

/** `pgcm update-setup` gives the clients of a host sessions, if none of them would notice. */

/** @returns why the template must keep transaction pooling, or undefined if it need not */
export async function whyStayPooled(options: Config, signal: AbortSignal): Promise<string | undefined> {
  const flags = new Map([['config-file', [places.config]]] as const);
  const { config } = await loadConfig({ command: 'config', flags, env: {}, problems: [], signal });
  const etcd = await openEtcd(config, silentLog);
  try {
    const coordination = coordinationStore(etcd, config, silentLog);
    const known = await coordination.read(signal);
    const sources = poolSources(config, { etcd, known });
    const rules = poolRulesOf(known.spec?.pools);
    const slots = await sources.slots(signal).then(
      ({ total, reserved }) => total - reserved,
      () => undefined,
    );
    const ports = [pooledConsole(options).port, options['pgbouncer-read-only-port']].filter(
      (port) => port !== 0,
    );
    // A PgBouncer that is down has no clients.
    const asked = ports.map((port) =>
      new ConsoleClient({ ...pooledConsole(options), port }).ask('SHOW CLIENTS', signal).catch(() => []),
    );
    const withPrepared = (await Promise.all(asked))
      .flat()
      .filter(
        (row) =>
          Number(row['prepared_statements']) > 0 &&
          rules.database.get(String(row['database']))?.mode === undefined,
      ).length;
    const obstacle = whyNoSessions({
      rules,
      proxies: (await sources.proxies.list(signal)).proxies,
      slots,
      withPrepared,
    });
    return obstacle && describe(obstacle);
  } finally {
    etcd.close();
  }
}

function describe(obstacle: SessionObstacle): string {
  switch (obstacle.kind) {
    case 'role-pools':
      return 'pgcm config has pool settings for roles, which sessions would not have';
    case 'unknown-slots':
      return 'the primary does not report its max_connections';
    case 'host':
      return `${obstacle.host} has ${obstacle.clients} clients, which is too close to its ${obstacle.limit} sessions (host-sessions)`;
    case 'cluster':
      return `the hosts have ${obstacle.clients} clients, which is too close to the ${obstacle.limit} sessions that max_connections allows`;
    case 'prepared':
      return `${obstacle.clients} client(s) have prepared statements, and would have to reconnect once`;
  }
}

export const ACCEPT_POOLING = `The clients of this host stay pooled, for the reason above.
${WHAT_POOLING_DROPS.join('\n')}
To give them sessions all the same, run on a database host: pgcm config set pool-mode=session
To go on means that you accept pooling. To keep it for good, run there: pgcm config set pool-mode=transaction

`;
