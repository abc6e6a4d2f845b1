/**
 * The rules of the failover protocol. The model can leave out any rule, to show why this rule is needed. The
 * documentation uses the same numbers. A suffix, as in `3-flush`, names a part of a rule.
 *
 * "The record" is the key in etcd that says who is the primary and who may be promoted. "A write" changes this key.
 * "The barrier" is a value of synchronous_standby_names that makes all commits wait. "The agent" is pgcm's resource
 * agent for Pacemaker, and "the monitor call" is its periodic health check.
 */
export const rules = {
  '1': 'after a write without an answer, only another compare-and-set shows whether the write took effect; a read does not',
  '1-before':
    'supervise reads the revision for its compare-and-set before it changes synchronous_standby_names',
  '2': 'synchronous_standby_names is changed only in a session that holds the advisory lock',
  '2-agent':
    'the agent removes its barrier (a setting that makes all commits wait) only in a session that holds the advisory lock',
  '2-own':
    'supervise changes the record only if the record names this member as the primary on the current timeline',
  '3': 'a standby is entitled (may be promoted) only after a proof that the barrier makes every commit wait',
  '3-count':
    'the barrier asks for more standbys than can ever connect; it is not just a name that no standby has',
  '3-slots': 'each standby has its own replication slot, so no standby has two walsenders',
  '3-copies':
    'supervise replaces the names in synchronous_standby_names only after every walsender has read the barrier',
  '3-flush':
    'a standby is entitled only after it has flushed all WAL that was written before the proof of rule 3',
  '3-sent': 'the position that a standby reports counts only if the primary has sent WAL up to this position',
  '4': 'to remove a standby, supervise changes the record first, and then synchronous_standby_names',
  '4-always': 'supervise writes the record before it removes any name from synchronous_standby_names',
  '5': 'a standby counts as disconnected only if a new connection to PostgreSQL shows no walsender for it',
  '6': 'the primary acknowledges commits without a standby only if, according to the record, no standby may be promoted',
  '7': 'a standby has the barrier in its own settings, so that after a promotion, its commits wait at first',
  '8': 'a member is promoted only if, according to the record, it may be promoted',
  '8-confirm': 'a new primary removes the barrier only after etcd has confirmed its promotion',
  '9': 'no timeline number is used twice: each promotion takes a higher number than all promotions before',
  '9-rewind': 'pg_rewind copies only from the primary that the record names',
  '9-step-down': 'a new primary stops if its promotion cannot be confirmed',
  '10': 'a promotion does not need the shutdown checkpoint of the old primary, because this checkpoint may be lost',
  '11': 'the monitor call stops a primary if the record names another primary',
  '11-timeline':
    'the monitor call also stops a primary if the record names this primary with another timeline',
  '15': 'a member removes itself from the record before pg_rewind changes its data',
  '15-always': 'before pg_rewind, a member writes the record even if the record does not name this member',
  '17': 'a member that has seen a newer record does not trust an older one',
  '17-ask': 'before a member changes the record, it asks the others whether they have seen a newer one',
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
