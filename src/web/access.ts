import { isIP } from 'node:net';
import type { HttpCaller } from '../adapters/telemetry/http-server.js';

/** The name or address in the header Host, without the port. Empty if the header is missing or malformed. */
export function hostOf({ headers }: HttpCaller): string {
  const [, inBrackets, name] =
    /^(?:\[([\da-f:.]+)\]|([\w.-]+?)\.?)(?::\d+)?$/i.exec(headers.host ?? '') ?? [];
  return (inBrackets ?? name ?? '').toLowerCase();
}

/**
 * A foreign website can point its own name to this host, and then read the answers through a visitor's browser (DNS
 * rebinding). That needs a name, so every address is accepted.
 */
export function isKnownHost(host: string, names: readonly string[]): boolean {
  if (host === '') return false;
  return isIP(host) !== 0 || host === 'localhost' || names.some((name) => name.toLowerCase() === host);
}
