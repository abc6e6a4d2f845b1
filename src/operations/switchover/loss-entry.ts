import { randomUUID } from 'node:crypto';
import { isLoss, type Finding } from '../../domain/checks/finding.js';
import { LOSS_ENTRY } from '../../domain/checks/losses.js';
import type { JournalEntry } from '../../domain/operations/operation.js';

/** For the history and the notification of a move that nobody could refuse. Undefined if it has lost nothing. */
export function lossEntry(cause: string, findings: readonly Finding[]): JournalEntry | undefined {
  const texts = findings.filter(isLoss).map(({ text }) => text);
  if (texts.length === 0) return undefined;
  const [id, at, text] = [randomUUID(), new Date().toISOString(), `${cause}: ${texts.join('; ')}`];
  return { id, at, kind: LOSS_ENTRY, by: '', text, elapsed: undefined, outcome: undefined };
}
