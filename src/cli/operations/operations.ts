import type { Coordination } from '../../domain/cluster/coordination.js';
import { PgcmError } from '../../domain/errors.js';
import { unfinished, type Operation } from '../../domain/operations/operation.js';
import { operationRecord } from '../../adapters/etcd/stores/operations/operation-records.js';
import type { Command } from '../context.js';
import { requireWords, withCluster } from './request.js';
import { localTime } from '../../util/text/times.js';
import { showOutcome, watchOperation } from './watch.js';
import { coordinationStore } from '../../daemons/parts.js';
import { columns } from '../text/format.js';

export const run: Command<'operations'> = async (context) => {
  const { config, log, stdout, words = [] } = context;
  requireWords(words, [0, 1], 'pgcm operations [ID]');
  return withCluster(context, 'schedule', async ({ etcd, known }) => {
    if (words[0] !== undefined) {
      const ended = await watchOperation(
        findOperation(known, words[0]),
        coordinationStore(etcd, config, log),
        context,
      );
      return showOutcome(ended, config.json, stdout);
    }
    const open = unfinished(known.operations);
    const lines = columns(
      ['ID', 'OPERATION', 'BY', 'STATE'],
      open.map((one) => [one.id, one.summary, one.by, stateOf(one)]),
    );
    if (config.json)
      stdout.write(`{"operations":[${open.map((one) => operationRecord.serialise(one)).join(',')}]}\n`);
    else stdout.write(`${open.length === 0 ? 'No operation is running or scheduled.' : lines.join('\n')}\n`);
    return 0;
  });
};

/** @throws PgcmError `usage` */
export function findOperation({ operations = [] }: Coordination, id: string): Operation {
  const found = operations.find((one) => one.id === id);
  if (found !== undefined) return found;
  throw new PgcmError(
    'usage',
    `there is no operation ${JSON.stringify(id)}. See ` +
      '`pgcm operations`, and for those that have ended `pgcm history`',
  );
}

function stateOf({ phase, at, waitsFor, steps }: Operation): string {
  if (phase === '') return at === undefined ? 'about to begin' : `scheduled for ${localTime(new Date(at))}`;
  return waitsFor === '' ? (steps.findLast(Boolean) ?? 'running') : `waiting until ${waitsFor}`;
}
