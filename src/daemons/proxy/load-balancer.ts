import { existsSync, writeFileSync } from 'node:fs';
import { no } from '../../domain/checks/health.js';
import { hostAndPort } from '../../domain/address.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { singleAddresses } from '../../adapters/pgbouncer/listen-addr.js';
import { httpServer, type Page } from '../../adapters/telemetry/http-server.js';
import { healthPage } from '../../adapters/telemetry/pages.js';
import type { EndpointChecks } from '../../proxy/endpoints/endpoint-checks.js';
import { ports } from '../../setup/places.js';
import type { Service } from '../../util/tasks/service-group.js';
import { untilAborted } from '../../util/time/deadline.js';

/**
 * The health checks of the endpoints. Each request touches NAME.checked. If that file is fresh, the units in systemd/
 * create pgcm-NAME.stopping before they stop PgBouncer, and wait. So a stop is announced whoever asks for it, and a host
 * without a load balancer does not wait.
 * @param run a folder in memory, so these calls cannot block
 */
export function endpointPages(checks: EndpointChecks, run = '/run'): ReadonlyMap<string, Page> {
  return new Map(
    [...checks].map(([name, check]) => [
      `/endpoint/${name}`,
      healthPage(() => {
        try {
          writeFileSync(`${run}/pgcm/${name}.checked`, '');
        } catch {
          // Without pgcm's units, the folder is missing, and nothing would read the file.
        }
        return existsSync(`${run}/postgresql/pgcm-${name}.stopping`)
          ? no('a planned stop has begun')
          : check();
      }),
    ]),
  );
}

/** Serves only these pages, and no metrics, on the addresses of the option `listen`. */
export function checkServers(
  listen: readonly string[],
  pages: ReadonlyMap<string, Page>,
  log: Log,
): readonly Service[] {
  const port = ports.endpointChecks;
  return (listen.includes('*') ? [undefined] : singleAddresses(listen)).map((host) => ({
    name: `health checks on ${host ?? 'all addresses'}`,
    async run(signal) {
      const address = hostAndPort(host ?? '', port);
      // The clients on the other addresses still need the proxy.
      await httpServer({ address, host, port, pages, log })
        .run(signal)
        .catch((error: unknown) => {
          const why = describeError((error instanceof Error && error.cause) || error);
          log.error(events.serverListen, { address, error: `cannot answer health checks: ${why}` });
        });
      await untilAborted(signal);
    },
  }));
}
