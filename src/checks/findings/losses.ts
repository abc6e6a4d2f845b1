import type { UnloggedTables } from '../../domain/checkup.js';
import type { Finding } from '../../domain/switchover.js';
import type { Answer } from '../node-facts.js';
import { checkupOf, primaryNode, valueOf, type Facts } from '../observe.js';
import { notice } from './finding.js';

/** Notices about what PostgreSQL does not replicate, and what a switchover therefore loses. */

const MOST_NAMES = 10;

export function lostSlotFindings(facts: Facts, target: string): readonly Finding[] {
  const primary = primaryNode(facts);
  const checkup = primary && checkupOf(primary);
  if (primary === undefined || checkup?.server === undefined) return [];
  const node = facts.nodes.find(({ name }) => name === target);
  // Another cluster manager may keep copies of slots up to date. pgcm does not: for it, an unsynced slot on a standby
  // is left over from that member's time as the primary.
  const kept =
    (node && checkupOf(node)?.server?.slots.filter(({ synced }) => synced || !checkup.runsPostgres)) ?? [];
  const lost = checkup.server.slots
    .filter(({ name, logical }) => logical && !kept.some((copy) => copy.logical && copy.name === name))
    .map(({ name }) => name);
  const wayOut =
    'let the consumers read all changes first; afterwards, create the slots again with pg_create_logical_replication_slot';
  // A finding has a length limit, and every slot must be named.
  return Array.from({ length: Math.ceil(lost.length / MOST_NAMES) }, (_, part) => {
    const names = lost.slice(part * MOST_NAMES, (part + 1) * MOST_NAMES).join(', ');
    const text = `a switchover to ${target} loses these logical replication slots, and their unread changes: ${names}`;
    return notice('logical-slots', primary.name, text, wayOut);
  });
}

/** The shutdown of the primary ends every base backup that is taken from it. */
export function lostBackupFindings(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  const senders = (primary && valueOf(primary.inspection))?.postgres?.senders ?? [];
  return senders
    .filter(({ state }) => state === 'backup')
    .map(({ name, address = 'this host' }) => {
      const text = `a switchover aborts the base backup that ${name} is taking from ${address}`;
      return notice('base-backup', primary?.name ?? '', text, 'wait for the backup, or repeat it afterwards');
    });
}

export function unloggedFindings(answer: Answer<UnloggedTables>, primary: string): readonly Finding[] {
  const unknown = (text: string): Finding =>
    notice(
      'not-known',
      primary,
      text,
      "to look yourself, run in each database: SELECT relname FROM pg_class WHERE relpersistence = 'u'",
    );
  if (answer.kind === 'not-asked') return [];
  if (answer.kind === 'failure') {
    const why = answer.why === 'unsupported' ? 'pgcm on this member is too old for that' : answer.error;
    return [unknown(`a switchover empties unlogged tables, and pgcm could not look for any: ${why}`)];
  }
  const { names, count, skipped } = answer.value;
  const findings: Finding[] = [];
  if (count > 0) {
    const text = `a switchover loses all rows of these unlogged tables: ${some(names, count)}`;
    findings.push(
      notice('unlogged-tables', primary, text, 'to keep the rows, first run: ALTER TABLE ... SET LOGGED'),
    );
  }
  if (skipped.length > 0) {
    findings.push(
      unknown(
        `a switchover empties unlogged tables, and pgcm could not look for any in these databases: ${some(skipped, skipped.length)}`,
      ),
    );
  }
  return findings;
}

function some(names: readonly string[], count: number): string {
  const shown = names.slice(0, MOST_NAMES);
  return `${shown.join(', ')}${count > shown.length ? `, and ${count - shown.length} more` : ''}`;
}
