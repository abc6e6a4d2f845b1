import { silentLog } from '../../../../domain/log.js';
import { BusyError, jobInWay, jobsIn, type WantedJob } from '../../../../domain/operations/jobs.js';
import type { Etcd } from '../../client/client.js';
import { coordinationIn } from '../cluster/coordination-store.js';
import { careKeys, importKeys, keys, moveInKey, operationKeys } from '../keys.js';
import type { WriteGate } from '../put-record.js';
import { lockPrefix } from '../switchover/lock-key.js';
import { lockIn } from '../switchover/lock-view.js';

const RECORDS = [operationKeys.operations, careKeys.turn, careKeys.authority, moveInKey, importKeys.state];

/**
 * A job takes its place by writing its record through this gate. The write fails if the record of any job was written
 * since the look, so of two jobs that exclude each other, only one begins. A switchover goes the other way round: it
 * takes the failover lock, and then looks.
 * The gate throws BusyError.
 */
export function jobGate(
  { etcd, masterKey }: { readonly etcd: Etcd; readonly masterKey: string },
  wanted: WantedJob,
): WriteGate {
  return async (signal) => {
    const records = await etcd.getPrefix(keys.coordination, signal);
    const locks = await etcd.getPrefix(lockPrefix(masterKey), signal);
    const other = jobInWay(wanted, jobsIn(coordinationIn(records.kvs, silentLog), lockIn(locks.kvs)));
    if (other !== undefined) throw new BusyError(other);
    return [...RECORDS, lockPrefix(masterKey)].map((key) => ({ key, noneWrittenAfter: records.revision }));
  };
}
