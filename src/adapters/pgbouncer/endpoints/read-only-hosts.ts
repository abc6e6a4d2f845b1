import { createHash } from 'node:crypto';
import { hostname } from 'node:os';
import { settingsOf, withEntries } from './derive.js';

/**
 * With verify-full, PgBouncer looks for the whole text of `host=` in the server's certificate, so no login to a list of
 * hosts succeeds. This function keeps one host of each list in that case.
 */
export function withVerifiableHosts(ini: string): string {
  if (settingsOf(ini)['server_tls_sslmode']?.toLowerCase() !== 'verify-full' || !/host\s*=\s*\S*,/.test(ini))
    return ini;
  return withEntries(ini, 'databases', (parameters) =>
    parameters.map(([name, value]) =>
      name === 'host' && value.includes(',')
        ? [name, oneOf(value.replaceAll("'", '').split(','))]
        : [name, value],
    ),
  );
}

/**
 * Rendezvous hashing: the proxies of a cluster choose different hosts, and each keeps its choice while other hosts come
 * and go.
 */
export function oneOf(hosts: readonly string[], chooser = hostname()): string {
  const weight = (host: string): number =>
    createHash('sha256').update(`${chooser} ${host}`).digest().readUInt32BE();
  return hosts.map((host) => host.trim()).toSorted((one, other) => weight(other) - weight(one))[0] ?? '';
}
