import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { removeHost } from '../../setup/leave/remove.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import type { Command } from '../context.js';
import { openEtcd } from '../../daemons/parts.js';
import { awaitJobs, jobWaiter } from '../../setup/await-jobs.js';

export const run: Command<'remove'> = async ({ config, signal, stdout }) => {
  const { node: name } = config;
  if (name === '') throw new PgcmError('usage', 'specify which host to remove: pgcm remove NODE');
  const etcd = await openEtcd(config, silentLog);
  const isExternalEtcd = externalEtcdSettings(config) !== undefined;
  try {
    const waiter = jobWaiter(etcd, config['etcd-postgres-master-key'], stdout, signal);
    const removed = await removeHost(
      { name, etcd, isExternalEtcd, log: silentLog, signal },
      {
        awaitJobs: () => awaitJobs(waiter, { kind: 'etcd-change', host: name }),
        warn: (text) => stdout.write(`${text}\n`),
      },
    );
    stdout.write(
      removed === 'namesake'
        ? `The application host ${name} no longer belongs to the cluster. The database host ${name} still runs, and stays.\n`
        : `${name} no longer belongs to the cluster. To see the other members, run: pgcm status\n`,
    );
    stdout.write(
      `If ${name} was stolen or broken into, that is not enough: see "After a theft" in docs/security.md\n`,
    );
    return 0;
  } finally {
    etcd.close();
  }
};
