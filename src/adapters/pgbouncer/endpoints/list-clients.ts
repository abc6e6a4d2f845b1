import { describeError } from '../../../domain/errors.js';
import { serverKey, type PooledClient, type EndpointClients } from '../../../domain/observation/clients.js';
import type { RelayedSession, RelayLane } from '../../../domain/relay/lanes.js';
import type { ConsoleClient, ConsoleRow } from '../console-connection.js';
import { leadsToRelay, pairedWith } from '../relayed/relayed-servers.js';

const textOf = (value: unknown): string => (typeof value === 'string' ? value : '');

/** The clients of one PgBouncer, without those of its console. A failure is part of the result. */
export async function listClients(
  endpoint: string,
  admin: Pick<ConsoleClient, 'ask'>,
  adminDatabase: string,
  signal: AbortSignal,
  lane?: Pick<RelayLane, 'report' | 'socket' | 'pooledPort'>,
): Promise<EndpointClients> {
  try {
    const clients = await admin.ask('SHOW CLIENTS', signal);
    const [rows, report] = await Promise.all([admin.ask('SHOW SERVERS', signal), lane?.report(signal)]);
    const sessions = [...(report?.sessions ?? []), ...(report?.pooled ?? [])];
    const paired = new Map([
      ...pairedWith(report?.sessions ?? [], lane?.socket.port, rows),
      ...pairedWith(report?.pooled ?? [], lane?.pooledPort, rows),
    ]);
    const keyOf = ({ pid = 0, port = 0 }: Partial<RelayedSession> = {}): string => serverKey(pid, port);
    const servers = new Map(
      rows.map((row) => [
        row['ptr'],
        leadsToRelay(row)
          ? keyOf(paired.get(row))
          : serverKey(Number(row['remote_pid']), Math.max(0, Number(row['local_port']))),
      ]),
    );
    const ofSessions = new Set(
      rows.flatMap((row) =>
        leadsToRelay(row) && Number(row['port']) === lane?.socket.port ? [row['ptr']] : [],
      ),
    );
    return {
      endpoint,
      clients: clients
        .filter((row) => row['database'] !== adminDatabase && !textOf(row['state']).includes('cancel'))
        .map((row) => ({
          ...clientIn(row, servers),
          ...(ofSessions.has(row['link']) && { hasSession: true }),
        })),
      servers: [...new Set([...servers.values(), ...sessions.map(keyOf)])],
      error: '',
    };
  } catch (error) {
    return { endpoint, clients: [], servers: [], error: describeError(error) };
  }
}

function clientIn(row: ConsoleRow, servers: ReadonlyMap<unknown, string>): PooledClient {
  const isLocal = row['addr'] === 'unix';
  return {
    role: textOf(row['user']),
    database: textOf(row['database']),
    application: textOf(row['application_name']),
    address: isLocal ? 'local' : textOf(row['addr']),
    port: isLocal ? 0 : Number(row['port']),
    tls: textOf(row['tls']) !== '',
    waited: textOf(row['state']).startsWith('waiting')
      ? Number(row['wait']) * 1_000 + Math.round(Number(row['wait_us']) / 1_000)
      : undefined,
    // The server connection may have been closed between the two commands.
    server: textOf(row['link']) === '' ? undefined : (servers.get(row['link']) ?? ''),
  };
}
