import { asText, LANE_PORTS, POOLED_OFFSET, type RelayedSession } from '../../../domain/relay/lanes.js';
import type { ConsoleRow } from '../console-connection.js';

const PORTS: readonly number[] = Object.values(LANE_PORTS).flatMap((port) => [port, port + POOLED_OFFSET]);

/** For a row of SHOW SERVERS. Its remote_pid is that of the socket's owner, and no backend's. */
export const leadsToRelay = (server: ConsoleRow): boolean =>
  server['addr'] === 'unix' && PORTS.includes(Number(server['port']));

/**
 * Finds the session of each connection to one socket of the relay. Both programs number them in the order in which they were made.
 * A role whose sessions have changed between the two lists gets no pairs, and before PgBouncer 1.24 no role does.
 */
export function pairedWith(
  sessions: readonly RelayedSession[],
  port: number | undefined,
  servers: readonly ConsoleRow[],
): ReadonlyMap<ConsoleRow, RelayedSession> {
  const byRole = Map.groupBy(sessions, ({ user }) => asText(user));
  const numbered = servers.filter(
    (row) => leadsToRelay(row) && Number(row['port']) === port && row['id'] !== undefined,
  );
  const pairs = Map.groupBy(numbered, (row) => String(row['user']))
    .entries()
    .flatMap(([user, rows]) => {
      const own = byRole.get(user) ?? [];
      const sorted = rows.toSorted((one, other) => Number(one['id']) - Number(other['id']));
      return own.length === rows.length ? own.map((one, at) => [sorted[at] ?? {}, one] as const) : [];
    });
  return new Map(pairs);
}
