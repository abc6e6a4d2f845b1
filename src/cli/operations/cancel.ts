import { PgcmError } from '../../domain/errors.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import { isAppEtcdUser } from '../app-host.js';
import type { Command } from '../context.js';
import { findOperation } from './operations.js';
import { requireWords, withCluster } from './request.js';
import { showOutcome, watchOperation } from './watch.js';
import { coordinationStore } from '../../daemons/parts.js';

export const run: Command<'cancel'> = async (context) => {
  const { config, log, signal, stdout, words = [] } = context;
  requireWords(words, [1, 1], 'pgcm cancel ID. To see the IDs, run: pgcm operations');
  if (await isAppEtcdUser(config)) throw new PgcmError('refused', 'run this command on a database host');
  return withCluster(context, 'schedule', async ({ etcd, known }) => {
    const operation = findOperation(known, words[0] ?? '');
    await new EtcdOperationStore(etcd).cancel(operation.id, signal);
    const ended = await watchOperation(operation, coordinationStore(etcd, config, log), context);
    showOutcome(ended, config.json, stdout);
    return ended.outcome?.result === 'cancelled' ? 0 : 3;
  });
};
