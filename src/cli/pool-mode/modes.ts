import type { ProxyState } from '../../domain/cluster/switchover.js';
import { poolRulesOf, type PoolRules } from '../../domain/operations/spec-pools.js';
import type { Spec } from '../../domain/operations/spec.js';
import { givesSessions } from '../../domain/routing/pool-state.js';

/** What a change between sessions and pooling means for clients. */

type Hosts = readonly Pick<ProxyState, 'pools'>[];
type Change = Readonly<Record<'before' | 'after', Pick<Spec, 'pools'>>>;

/** Stands for the databases without a mode of their own. */
const OTHER_DATABASES = '*';

export const WHAT_POOLING_DROPS: readonly string[] = [
  'After each transaction, a pooled client silently loses SET and SET ROLE. Drivers send those for a schema or an isolation level.',
  'It also loses LISTEN, advisory locks, temporary tables, cursors and PREPARE. A pg_dump can lack rows.',
  'Port 6433 keeps all of that. See "Transaction pooling" in docs/connect.md.',
];

/** While the hosts' templates differ, one that gives sessions counts. */
export function modeOf(rules: PoolRules, hosts: Hosts, database: string): string {
  const own = rules.database.get(database)?.mode;
  if (hosts.some(({ pools }) => givesSessions(rules, pools))) return own ?? 'session';
  return own === 'statement' ? own : 'transaction';
}

export function becomesPooled({ before, after }: Change, hosts: Hosts, database: string): boolean {
  const hasSessions = ({ pools }: Change['before'], host: Hosts[number]): boolean =>
    modeOf(poolRulesOf(pools), [host], database) === 'session';
  return hosts.some((host) => hasSessions(before, host) && !hasSessions(after, host));
}

/** The databases whose clients change their mode. */
export function modeChanges(
  { before, after }: Change,
  hosts: Hosts,
): Record<'toPooling' | 'toSessions', readonly string[]> {
  const named = [before, after].flatMap(({ pools }) => [...poolRulesOf(pools).database.keys()]);
  const names = [...new Set([OTHER_DATABASES, ...named])];
  return {
    toPooling: names.filter((name) => becomesPooled({ before, after }, hosts, name)),
    toSessions: names.filter((name) => becomesPooled({ before: after, after: before }, hosts, name)),
  };
}

export function modeNotes(change: Change, hosts: Hosts): readonly string[] {
  const { toPooling, toSessions } = modeChanges(change, hosts);
  const [before, after] = [poolRulesOf(change.before.pools), poolRulesOf(change.after.pools)];
  const sizeOf = (rules: PoolRules, name: string): number | undefined => rules.database.get(name)?.size;
  const unpooled = [...after.database.keys()].filter(
    (name) =>
      ![undefined, sizeOf(before, name)].includes(sizeOf(after, name)) &&
      modeOf(after, hosts, name) === 'session',
  );
  return [
    ...(toPooling.length === 0
      ? []
      : [...WHAT_POOLING_DROPS, 'The sessions that are open now on these databases are closed.']),
    ...(toSessions.length === 0
      ? []
      : ['A pooled client that has prepared statements now must reconnect once.']),
    ...unpooled.map(
      (name) =>
        `The clients of ${name} have sessions, so its pool-size counts only with database.${name}.pool-mode=transaction.`,
    ),
  ];
}
