import { withEntries } from './derive.js';
import type { Derivation, Derived } from './endpoint-ini.js';

/** In the read-only endpoint, every database that points to the primary points to the healthy standbys instead. */
export function readOnlyIni({ ini, view }: Derivation): Derived {
  const addresses = view.replicas.map(({ address }) => address);
  return {
    ini: withEntries(ini, 'databases', (parameters) => {
      const isPrimary = ([name, value]: readonly [string, string]): boolean =>
        name === 'host' && value.replaceAll("'", '') === view.host;
      if (!parameters.some(isPrimary)) return parameters;
      if (addresses.length === 0) return [];
      return parameters.map((parameter) =>
        isPrimary(parameter) ? ['host', addresses.join(',')] : parameter,
      );
    }),
    address: addresses[0] ?? view.host,
    defaults: { server_round_robin: 1 },
    fixed: {},
  };
}
