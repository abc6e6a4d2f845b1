import { z } from 'zod';
import { MEMBER_NAME } from '../../../../domain/replication/entitlement.js';
import type { Etcd } from '../../client/client.js';
import { object, RecordReader, text } from '../json-record.js';
import { vipKeys } from '../keys.js';
import { StoredRecord } from '../stored-record.js';
import { putRecord } from '../put-record.js';

/** What a database host has done about the virtual address. */
export interface VipReport {
  readonly name: string;
  /** The virtual address that the host has last seen. Empty if the cluster had none. */
  readonly address: string;
  /** Why the host cannot take the address. Empty if it can. */
  readonly problem: string;
}

export interface VipRecords {
  /** Empty if the address was removed. Undefined if the cluster never had one, or if etcd has lost it. */
  readonly address: string | undefined;
  readonly reports: readonly VipReport[];
}

const address = (description: string): z.ZodType<string, string> =>
  z.union([z.ipv4(), z.ipv6(), z.literal('')]).meta({ description });

export const virtualAddress = new StoredRecord<{ readonly address: string }>(
  'virtual address',
  4_096,
  object({ address: address('The virtual IP address. Empty after `pgcm vip --remove`.') }),
);

export const vipReport = new StoredRecord<VipReport>(
  'report on the virtual address',
  4_096,
  object({
    name: z.string().regex(MEMBER_NAME).meta({ description: 'The name of the host.' }),
    address: address('The virtual address that the host has last seen.'),
    problem: text(500, 'Why the host cannot take the address. Empty if it can.'),
  }),
);

/** These keys lie among those of the members, so that the etcd roles of existing clusters cover them. */

export class EtcdVipStore {
  readonly #etcd: Etcd;

  constructor(etcd: Etcd) {
    this.#etcd = etcd;
  }

  /** @throws PgcmError `invalid-answer` or `unsupported` if this build cannot read the address */
  async read(signal: AbortSignal): Promise<VipRecords> {
    const { kvs } = await this.#etcd.getPrefix(vipKeys.all, signal);
    const kv = kvs.find(({ key }) => key === vipKeys.address);
    const reader = new RecordReader(vipReport, vipKeys.reports, ({ name }) => name);
    return {
      address: kv && virtualAddress.parse(kv.value, vipKeys.address).address,
      reports: reader.read(kvs).values,
    };
  }

  setAddress(wanted: string, signal: AbortSignal): Promise<void> {
    return putRecord(this.#etcd, vipKeys.address, virtualAddress, { address: wanted }, signal);
  }

  report(report: VipReport, signal: AbortSignal): Promise<void> {
    return putRecord(this.#etcd, vipKeys.reports + report.name, vipReport, report, signal);
  }
}
