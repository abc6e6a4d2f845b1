import type { ClientGroup } from '../domain/checks/checkup.js';
import { notice, type Finding } from '../domain/checks/finding.js';
import type { OpenTransaction } from '../domain/checks/inspection.js';
import { describeBackend } from '../domain/checks/open-transaction.js';
import type { NodeFacts } from './node-facts.js';
import { checkupOf, primaryNode, topologyOf, valueOf, type Facts } from './observe.js';
import { Statement } from '../domain/checks/statements.js';

/** Notices about the connections that a switchover ends, and about the work that no rollback undoes. */

export interface HalfDone {
  readonly work: string;
  readonly leaves: string;
  readonly remedy: string;
}

const INVALID = 'SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid';

/** By application_name. */
const tools: readonly (readonly [RegExp, HalfDone])[] = [
  [
    /^pg_dump(all)?$/,
    { work: 'a dump', leaves: 'an incomplete file', remedy: 'delete the file, and dump again' },
  ],
  [
    /^pg_restore$/,
    { work: 'pg_restore', leaves: 'a part of the data', remedy: 'restore again into an empty database' },
  ],
];

/** The statements that commit on their way. */
const statements: readonly (readonly [RegExp, HalfDone])[] = [
  [
    /^create (unique )?index concurrently\b/,
    {
      work: 'CREATE INDEX CONCURRENTLY',
      leaves: 'an invalid index, which slows writes and serves no query',
      remedy: `drop the invalid index, and create it again; to find it, run in that database: ${INVALID}`,
    },
  ],
  [
    /^reindex\b.*\bconcurrently\b/,
    {
      work: 'REINDEX CONCURRENTLY',
      leaves: 'invalid indexes, which slow writes',
      remedy: `drop the invalid indexes with _ccnew or _ccold in their names, and reindex again; to find them, run in that database: ${INVALID}`,
    },
  ],
  [
    /^drop index concurrently\b/,
    { work: 'DROP INDEX CONCURRENTLY', leaves: 'an invalid index', remedy: 'drop the index again' },
  ],
  [
    /^alter table\b.*\bdetach partition\b.*\bconcurrently\b/,
    {
      work: 'DETACH PARTITION CONCURRENTLY',
      leaves: 'the partition half detached',
      remedy: 'run in that database: ALTER TABLE ... DETACH PARTITION ... FINALIZE',
    },
  ],
  [
    /^drop database\b/,
    {
      work: 'DROP DATABASE',
      leaves: 'perhaps an invalid database',
      remedy: 'if the database is still there, drop it again',
    },
  ],
  [
    /^(call|do)\b/,
    {
      work: 'a procedure or a DO block',
      leaves: 'what it has committed so far',
      remedy: 'see how far it has come before you run it again',
    },
  ],
];

/** What stays if this work is cut off. Undefined if PostgreSQL rolls all of it back. */
export function halfDone({
  application,
  query,
}: Pick<OpenTransaction, 'application' | 'query'>): HalfDone | undefined {
  const words = query.sql
    .replace(/\/\*.*?\*\/|--[^\n]*/gs, ' ')
    .replace(/\s+/g, ' ')
    .trim()
    .toLowerCase();
  return (
    tools.find(([name]) => name.test(application)) ?? statements.find(([start]) => start.test(words))
  )?.[1];
}

const MOST_NAMED = 10;

/** A quicker statement ends before the switchover closes anything. */
const LONG = 1_000;

export function cutWorkFindings(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  return primary === undefined ? [] : [...halfDoneWork(primary), ...directClients(primary, facts)];
}

function halfDoneWork(primary: NodeFacts): readonly Finding[] {
  const long = (valueOf(primary.inspection)?.postgres?.transactions ?? []).filter(
    ({ age, state }) => age >= LONG && state === 'active',
  );
  // A tool is often between two statements, or runs only short ones.
  const dumps = (checkupOf(primary)?.server?.sessionUses ?? [])
    .filter(({ feature, pid }) => feature === 'dump' && !long.some((one) => one.pid === pid))
    .map((use) => ({ ...use, address: '', age: 0, query: new Statement('') }));
  return [...long, ...dumps]
    .flatMap((one) => {
      const found = halfDone(one);
      if (found === undefined) return [];
      const text = `${describeBackend(one)} runs ${found.work}. If the switchover ends it, it leaves ${found.leaves}`;
      return notice('half-done', primary.name, text, `wait for it. Otherwise, afterwards ${found.remedy}`);
    })
    .slice(0, MOST_NAMED);
}

function directClients(primary: NodeFacts, facts: Facts): readonly Finding[] {
  const proxies = valueOf(facts.proxies)?.proxies;
  const server = checkupOf(primary)?.server;
  if (proxies === undefined || server === undefined) return [];
  const proxied = new Set(
    proxies.flatMap(({ backends }) => (backends ? [...backends.pooled, ...backends.sessions] : [])),
  );
  // The report of a busy proxy lags. So one known backend speaks for all that are like it.
  const direct = server.clients
    .filter(({ pids }) => !pids.some((pid) => proxied.has(pid)))
    .map(describeGroup);
  const members = new Set([...facts.nodes, ...(topologyOf(facts)?.members ?? [])].map(({ name }) => name));
  const receivers = (valueOf(primary.inspection)?.postgres?.senders ?? [])
    .filter(({ name, state }) => state !== 'backup' && !members.has(name) && !/^pgcm( |$)/.test(name))
    .map(({ name, address }) => `the receiver ${name} from ${address ?? 'this host'}`);
  const all = [...receivers, ...direct];
  if (all.length === 0) return [];
  const more = all.length > MOST_NAMED / 2 ? `; and ${all.length - MOST_NAMED / 2} more` : '';
  const text = `a switchover ends these connections without a pause, because they use neither the pooled nor the session endpoint: ${all.slice(0, MOST_NAMED / 2).join('; ')}${more}`;
  const wayOut =
    'afterwards, this member is a standby: connect them to the new primary, or to an endpoint as docs/connect.md describes';
  return [notice('direct-clients', primary.name, text, wayOut)];
}

function describeGroup({ pids, user, database, application, address }: ClientGroup): string {
  const name = application === '' ? '' : `, application ${application}`;
  return `${pids.length} from ${address || 'this host'} (user ${user}, database ${database}${name})`;
}
