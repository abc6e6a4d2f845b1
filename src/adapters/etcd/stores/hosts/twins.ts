import { randomUUID } from 'node:crypto';
import type { Twin } from '../../../../domain/cluster/twin.js';
import type { Log } from '../../../../domain/log.js';
import type { Registration } from '../../../../domain/stores.js';
import type { Etcd } from '../../client/client.js';
import { LeasedRegistration } from '../../client/registration.js';
import { list, object, RecordReader, text } from '../json-record.js';
import { twinsKey } from '../keys.js';
import { StoredRecord } from '../stored-record.js';

const MOST_ADDRESSES = 10;

export const twinReport = new StoredRecord<Twin>(
  'report of a second machine',
  4_000,
  object({
    name: text(63, 'The member whose files the machine has.'),
    address: text(255, 'The address of that member.'),
    found: list(text(64, ''), MOST_ADDRESSES, 'The addresses that the machine has instead.'),
  }),
);

/** The key is random, because two copies share every stored id. */
export function twinRegistration(etcd: Etcd, log: Log): Registration<Twin> {
  const serialise = (twin: Twin): string =>
    twinReport.stored({ ...twin, found: twin.found.slice(0, MOST_ADDRESSES) });
  return new LeasedRegistration(etcd, { key: twinsKey + randomUUID(), serialise }, log);
}

export async function readTwins(etcd: Etcd, signal: AbortSignal): Promise<readonly Twin[]> {
  const { kvs } = await etcd.getPrefix(twinsKey, signal);
  return new RecordReader(twinReport, twinsKey).read(kvs).values;
}
