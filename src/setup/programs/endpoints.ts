import { readTomlFile } from '../../config/files.js';
import type { OptionValues } from '../option-values.js';
import { places, ports } from '../places.js';

/** One of the PgBouncer processes of this host. */
export interface LocalEndpoint {
  readonly name: 'pooled' | 'session' | 'read-only';
  readonly unit: string;
  /** The configuration file that `pgcm proxy` writes. */
  readonly ini: string;
  readonly port: number;
}

export const pooledEndpoint: LocalEndpoint = {
  name: 'pooled',
  unit: 'pgbouncer',
  ini: `${places.bouncer}/pgbouncer.ini`,
  port: ports.bouncer,
};

/** The endpoints beside the pooled one, with their usual ports. `option` turns an endpoint on. */
export const extraEndpoints = (
  [
    { name: 'session', option: 'pgbouncer-session-port', port: ports.sessionBouncer },
    { name: 'read-only', option: 'pgbouncer-read-only-port', port: ports.readOnlyBouncer },
  ] as const
).map((one) => ({ ...one, unit: `pgcm-pgbouncer@${one.name}`, ini: `${places.bouncer}/${one.name}.ini` }));

/** The options that turn all endpoints on. */
export const endpointSettings: OptionValues = Object.fromEntries(
  extraEndpoints.map(({ option, port }) => [option, port]),
);

/** The extra endpoints that these options turn on. */
export function extraEndpointsIn(options: Readonly<Record<string, unknown>>): readonly LocalEndpoint[] {
  return extraEndpoints.flatMap((endpoint) => {
    const port = Number(options[endpoint.option]);
    return port > 0 ? [{ ...endpoint, port }] : [];
  });
}

/** The extra endpoints that config.toml turns on. An earlier release, or the administrator, may have left them out. */
export async function configuredEndpoints(signal: AbortSignal): Promise<readonly LocalEndpoint[]> {
  return extraEndpointsIn((await readTomlFile(places.config, signal)).table);
}
