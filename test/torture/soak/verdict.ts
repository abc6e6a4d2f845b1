import type { Message } from '../../support/receiver.js';
import { conflicts, describeLost, lost, primaryPeriods } from '../ledger.js';
import type { WriterRecord } from '../records.js';

export interface SoakFacts {
  readonly minutes: number;
  readonly switchovers: number;
  readonly records: readonly WriterRecord[];
  readonly rows: ReadonlySet<number>;
  readonly messages: readonly Pick<Message, 'event' | 'text'>[];
  /** How often each kind of scheduled work was done. */
  readonly work: Readonly<Record<string, number>>;
}

/** Each kind of scheduled work must be done once in this time, on average. Otherwise the run proves nothing about it. */
const MINUTES_FOR_WORK = 12;

export function soakViolations({
  minutes,
  switchovers,
  records,
  rows,
  messages,
  work,
}: SoakFacts): readonly string[] {
  const acknowledged = records.filter((record) => record.kind === 'acknowledged');
  const found = [...conflicts(acknowledged)];
  const missing = lost(acknowledged, rows);
  if (missing.length > 0) found.push(describeLost(missing, 'on the primary'));
  const primaries = primaryPeriods(acknowledged).length;
  if (primaries !== switchovers + 1)
    found.push(`clients wrote to ${primaries} primaries, but there were ${switchovers} switchovers`);
  const errors = records.flatMap((record) => ('message' in record ? [record.message] : []));
  if (errors.length > 0)
    found.push(`clients got ${errors.length} errors: ${[...new Set(errors)].join('; ')}`);
  for (const { event, text } of messages)
    if (event !== 'test') found.push(`a notification was sent: ${text}`);
  for (const [kind, count] of Object.entries(work))
    if (count < Math.floor(minutes / MINUTES_FOR_WORK))
      found.push(`only ${count} ${kind} in ${minutes} minutes`);
  return found;
}
