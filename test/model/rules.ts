/**
 * The rules of the failover protocol. The model can leave out any rule, to show why this rule is needed. The rules have
 * the same numbers here and in the documentation. A suffix, as in `3-flush`, names a part of a rule.
 *
 * - "supervise" is `pgcm supervise`.
 * - "The record" is the key in etcd that says who is the primary and who may be promoted.
 * - "A write" is an update of the record.
 * - A member is "entitled" if it may be promoted.
 * - "The barrier" is a value of synchronous_standby_names that makes all commits wait.
 * - "The advisory lock" is a lock in PostgreSQL that serialises changes to synchronous_standby_names.
 * - "The agent" is pgcm's resource agent for Pacemaker, and "the monitor call" is its periodic health check.
 */
export const rules = {
  '1': 'if etcd does not answer a write, supervise writes the record again; reading the record is not enough, because etcd may still apply the first write later',
  '1-before':
    'supervise first reads the revision of the record, then changes synchronous_standby_names, and then writes the record; the write fails if the revision has changed',
  '2': 'synchronous_standby_names is changed only in a session that holds the advisory lock',
  '2-agent':
    'the agent removes its barrier (a setting that makes all commits wait) only in a session that holds the advisory lock',
  '2-own':
    'supervise changes the record only if the record names the local member as the primary on the current timeline',
  '3': 'before supervise entitles a standby, it sets the barrier, and uses a test commit to prove that every commit now waits',
  '3-count':
    'the barrier blocks commits by requiring 1000 standbys, more than can ever connect; a weaker barrier such as FIRST 2 (B, dummy) fails if standby B connects twice',
  '3-slots': 'each standby has its own replication slot, so no standby has two walsenders',
  '3-copies':
    'before supervise changes the list of synchronous standbys, it sets the barrier and waits until every walsender has reloaded the setting',
  '3-first':
    'supervise may leave out the barrier only if no standby is entitled, and synchronous_standby_names is empty',
  '3-waits': 'without the barrier, supervise lists the standby, and must then see that a test commit waits',
  '3-reply':
    'without the barrier, the standby must confirm that test commit; an earlier report is not enough',
  '3-only':
    'without the barrier, supervise must also see that no other walsender still counts as synchronous',
  '3-flush':
    'a standby is entitled only after it has flushed all WAL that was written before the test commit of rule 3',
  '3-sent':
    'supervise trusts the WAL position of a standby only if the primary has sent WAL up to this position',
  '4': 'to remove a standby, supervise changes the record first, and then synchronous_standby_names',
  '4-always':
    'supervise writes the record before it removes a standby from synchronous_standby_names, even if the record does not list that standby',
  '5': 'a standby counts as disconnected only if a new connection to PostgreSQL shows no walsender for it',
  '6': 'the primary falls back to asynchronous replication only if the record lists no entitled standby',
  '7': 'a standby has the barrier in its own settings, so that commits wait from the moment it is promoted',
  '8': 'a member is promoted only if the record lists it as entitled',
  '8-confirm': 'a new primary removes the barrier only after its promotion is confirmed in etcd',
  '9': 'no timeline number is used twice: each promotion takes a higher number than any earlier one',
  '9-rewind': 'pg_rewind copies only from the primary that the record names',
  '9-step-down': 'a new primary stops if its promotion cannot be confirmed',
  '10': 'a promotion does not wait for the shutdown checkpoint of the old primary, because this checkpoint may never reach the standby',
  '11': 'the monitor call stops a primary if the record names another primary',
  '11-timeline': 'the monitor call also stops a primary whose timeline differs from the one in the record',
  '15': 'a member removes itself from the record before it runs pg_rewind',
  '15-always':
    'before pg_rewind, a member always writes the record, even if the record does not list this member',
  '17': 'a member does not trust the record in etcd if the member has already seen a newer record',
  '17-ask':
    'before a member changes the record, it asks the other members whether they have seen a newer record',
} as const;

export type Rule = keyof typeof rules;

export function isRule(text: string): text is Rule {
  return Object.hasOwn(rules, text);
}

/** Which rules apply. */
export type Rules = Readonly<Record<Rule, boolean>>;

export function rulesWithout(...left: readonly Rule[]): Rules {
  const names = Object.keys(rules) as Rule[];
  return Object.fromEntries(names.map((rule) => [rule, !left.includes(rule)])) as Record<Rule, boolean>;
}
