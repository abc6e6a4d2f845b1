import { z } from 'zod';
import { ConsoleClient, type ConsoleOptions } from '../../adapters/pgbouncer/console-connection.js';
import type { BouncerClient } from '../../adapters/pgbouncer/hba.js';
import { deciders } from '../../util/rules/evaluate.js';

/** A connected client that could not log in again. */
export interface RefusedClient extends BouncerClient {
  readonly port: number;
}

/** @param admits the result of `admissionBy` */
export async function refusedByBouncer(
  admin: ConsoleOptions,
  admits: (client: BouncerClient) => boolean,
  signal: AbortSignal,
): Promise<readonly RefusedClient[]> {
  const rows = await new ConsoleClient(admin).ask('SHOW CLIENTS', signal);
  return rows
    .map(({ user, database, addr, tls }) => ({
      port: admin.port,
      role: String(user),
      database: String(database),
      address: addr === 'unix' ? null : String(addr),
      usesTls: (tls ?? '') !== '',
    }))
    .filter((client) => client.role !== '(nouser)' && !admits(client));
}

/** The rules of a server, and its clients without TLS. */
export const PLAIN_CLIENTS = `SELECT json_build_object(
  'rules', ARRAY(SELECT json_build_object('line', line_number, 'type', type, 'databases', database, 'users', user_name,
                          'address', coalesce(address, ''), 'netmask', coalesce(netmask, ''), 'method', auth_method)
                 FROM pg_hba_file_rules WHERE type IS NOT NULL),
  'clients', ARRAY(SELECT json_build_object('user', usename, 'database', coalesce(datname, ''), 'address', host(client_addr))
                   FROM pg_stat_activity JOIN pg_stat_ssl USING (pid)
                   WHERE NOT ssl AND usename IS NOT NULL AND client_addr IS NOT NULL))`;

const [text, names] = [z.string(), z.array(z.string())];

const plainClients = z.object({
  rules: z.array(
    z.object({
      line: z.number(),
      type: text,
      databases: names,
      users: names,
      address: text,
      netmask: text,
      method: text,
    }),
  ),
  clients: z.array(z.object({ user: text, database: text, address: text })),
});

/**
 * The clients of PostgreSQL's own port that no rule certainly admits before the lines that will demand TLS.
 * @param answer the result of PLAIN_CLIENTS
 */
export function refusedByPostgres(
  answer: string,
  open: readonly number[],
  port: number,
): readonly RefusedClient[] {
  const { rules, clients } = plainClients.parse(JSON.parse(answer));
  return clients
    .filter(({ address }) => !['127.0.0.1', '::1'].includes(address))
    .filter((login) => open.includes(deciders(rules, { ...login, usesTls: false }).at(-1)?.line ?? 0))
    .map(({ user, database, address }) => ({ port, role: user, database, address, usesTls: false }));
}
