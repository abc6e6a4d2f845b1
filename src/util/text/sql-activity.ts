import type { OpenTransaction } from '../../domain/checks/open-transaction.js';
import type { HalfDone } from '../../domain/problems/switchover/clients.js';

/** Reads the columns of pg_stat_activity. */

export const isIdleInTransaction = (state: string): boolean => state.startsWith('idle in transaction');

/** The statements that commit on their way. */
const statements: readonly (readonly [RegExp, HalfDone])[] = [
  [/^create (unique )?index concurrently\b/, 'create-index'],
  [/^reindex\b.*\bconcurrently\b/, 'reindex'],
  [/^drop index concurrently\b/, 'drop-index'],
  [/^alter table\b.*\bdetach partition\b.*\bconcurrently\b/, 'detach-partition'],
  [/^drop database\b/, 'drop-database'],
  [/^(call|do)\b/, 'procedure'],
];

/** Undefined if PostgreSQL rolls all of this work back when it is cut off. */
export function halfDone({
  application,
  query,
}: Pick<OpenTransaction, 'application' | 'query'>): HalfDone | undefined {
  if (/^pg_dump(all)?$/.test(application)) return 'dump';
  if (application === 'pg_restore') return 'restore';
  const words = query.sql
    .replace(/\/\*.*?\*\/|--[^\n]*/gs, ' ')
    .replace(/\s+/g, ' ')
    .trim()
    .toLowerCase();
  return statements.find(([start]) => start.test(words))?.[1];
}
