import type { ProxyState } from '../cluster/switchover.js';
import { sessionLimit, type PoolRules } from '../operations/spec-pools.js';
import { ownConnections } from '../routing/pool-room.js';

/** Whether the pooled clients of a cluster can be given sessions without an error. */

export interface PooledClients {
  readonly rules: PoolRules;
  readonly proxies: readonly Pick<ProxyState, 'id' | 'databases'>[];
  /** The connections of the primary that clients may use. Undefined if it does not say. */
  readonly slots: number | undefined;
  /** The clients of this host whose prepared statements only PgBouncer knows. */
  readonly withPrepared: number;
}

export type SessionObstacle =
  | { readonly kind: 'role-pools' | 'unknown-slots' }
  | { readonly kind: 'host'; readonly host: string; readonly clients: number; readonly limit: number }
  | { readonly kind: 'cluster'; readonly clients: number; readonly limit: number }
  | { readonly kind: 'prepared'; readonly clients: number };

/** A count of this moment must leave room for a busier one, and for a deployment that runs two versions. */
const SHARE = 0.5;

export function whyNoSessions({
  rules,
  proxies,
  slots,
  withPrepared,
}: PooledClients): SessionObstacle | undefined {
  // The spec overrides the template, so a new template changes nothing.
  if (rules.mode !== undefined) return undefined;
  if (rules.role.size > 0) return { kind: 'role-pools' };
  if (slots === undefined) return { kind: 'unknown-slots' };
  const staysPooled = (database: string): boolean =>
    (rules.database.get(database)?.mode ?? 'session') !== 'session';
  const hosts = proxies.map(({ id, databases = [] }) => ({
    host: id,
    clients: databases.reduce((sum, one) => sum + (staysPooled(one.database) ? 0 : one.clients), 0),
  }));
  const limit = sessionLimit(rules, true);
  const crowded = hosts.find(({ clients }) => clients > SHARE * limit);
  if (crowded !== undefined) return { kind: 'host', ...crowded, limit };
  const [clients, room] = [
    hosts.reduce((sum, one) => sum + one.clients, 0),
    slots - ownConnections(proxies.length),
  ];
  if (clients > SHARE * room) return { kind: 'cluster', clients, limit: room };
  return withPrepared > 0 ? { kind: 'prepared', clients: withPrepared } : undefined;
}
