import type { ConfigOf } from '../../config/options.js';
import type { Log } from '../../domain/log.js';
import type { Endpoint, EndpointName } from '../../domain/routing/endpoints.js';
import type { BouncerAbilities } from '../../adapters/pgbouncer/abilities.js';
import { EndpointIni, type EndpointIniOptions } from '../../adapters/pgbouncer/endpoints/endpoint-ini.js';
import { ReadOnlyBouncer } from '../../adapters/pgbouncer/endpoints/read-only-bouncer.js';
import { readOnlyIni } from '../../adapters/pgbouncer/endpoints/read-only-ini.js';
import { PgBouncerSessions } from '../../adapters/pgbouncer/endpoints/session-control.js';
import { sessionIni } from '../../adapters/pgbouncer/endpoints/session-ini.js';
import type { PgBouncerIni } from '../../adapters/pgbouncer/pgbouncer-ini.js';
import type { LaneFile } from '../../adapters/pgbouncer/relayed/lane-file.js';
import { RelayedPgBouncer } from '../../adapters/pgbouncer/relayed/relayed-bouncer.js';
import type { EndpointParts } from '../../proxy/endpoints/endpoints.js';
import { places } from '../../setup/places.js';
import type { StagedFiles } from './staging.js';

type RealEndpoint = Endpoint & { readonly bouncer: RelayedPgBouncer; readonly config: EndpointIni };

/** The endpoints that are configured on this host. */
export function endpointsOf(
  config: ConfigOf<'proxy'>,
  pooled: PgBouncerIni,
  abilities: BouncerAbilities,
  log: Log,
  staged?: StagedFiles,
  files: Partial<Record<EndpointName, LaneFile>> = {},
): EndpointParts & Readonly<Record<'session' | 'readOnly', RealEndpoint | undefined>> {
  const timeout = config['pgbouncer-timeout'];
  const endpoint = (
    name: EndpointName,
    port: number,
    derive: EndpointIniOptions['derive'],
    Console = RelayedPgBouncer,
  ): RealEndpoint | undefined => {
    if (port === 0) return undefined;
    const laneFile = files[name];
    const console = {
      socketDir: config['pgbouncer-socket-dir'][0] ?? '',
      port,
      user: config['pgbouncer-user'],
      password: config['pgbouncer-password'],
      database: config['pgbouncer-database'],
      timeout,
      staysOpen: true,
      delaysPackets: config['delay-packets'],
      log,
    };
    const bouncer = new Console(console, laneFile);
    const options = { endpoint: name, port, derive, pooled, abilities, timeout, laneFile };
    return {
      name,
      bouncer,
      connections: bouncer.pooled,
      config: new EndpointIni({ ...options, writerOf: (path) => staged?.add(path, [bouncer]) }),
    };
  };
  const session = endpoint('session', config['pgbouncer-session-port'], sessionIni);
  return {
    session: session && { ...session, control: new PgBouncerSessions(session.bouncer) },
    readOnly: endpoint(
      'read-only',
      config['pgbouncer-read-only-port'],
      (from) => readOnlyIni(from, places.ca),
      ReadOnlyBouncer,
    ),
  };
}
