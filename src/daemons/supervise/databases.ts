import { randomBytes } from 'node:crypto';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { carryOut, databaseOrder } from '../../adapters/postgres/databases/orders.js';
import type { ConfigOf } from '../../config/options.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { DATABASE_HOST } from '../../setup/certificates/certificates.js';
import { jsonIn } from '../../setup/join/join-protocol.js';
import { withTimeout } from '../../util/time/deadline.js';
import { serverOptions } from './this-member.js';

const RECORD_LIMIT = 10_000;

/** Carries out an order of `pgcm database`. The member writes the history, because the command may die. */
export async function answerDatabaseOrder(
  { config, etcd, log }: { readonly config: ConfigOf<'supervise'>; readonly etcd: Etcd; readonly log: Log },
  text: string,
  caller: string,
  signal: AbortSignal,
): Promise<string> {
  // An order gives access to any role's data. A database host has that anyway, unlike other operators of the API.
  if (caller !== DATABASE_HOST || config['cluster-manager'] !== 'native')
    throw new PgcmError(
      'forbidden',
      'pgcm database works only on a database host from pgcm init or pgcm join. In a setup by hand, use psql on the primary',
    );
  const order = databaseOrder.safeParse(jsonIn(text)).data;
  if (order === undefined)
    throw new PgcmError(
      'usage',
      'this member does not understand the order. Install the same pgcm on all hosts',
    );
  const record = async (by: string, summary: string, id = randomBytes(4).toString('hex')): Promise<void> => {
    const entry = { id, at: new Date().toISOString(), kind: 'database', by };
    await new EtcdJournal(etcd)
      .add(
        { ...entry, text: summary, elapsed: undefined, outcome: undefined },
        withTimeout(new AbortController().signal, RECORD_LIMIT),
      )
      .catch((error: unknown) =>
        log.warn(events.nativeError, { error: describeError(error) }, `the history lacks: ${by}: ${summary}`),
      );
  };
  return JSON.stringify((await carryOut(order, serverOptions(config).local, record, signal)) ?? null);
}
