import type { EtcdAlarms } from '../../domain/checks/checkup.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Etcd } from './client/client.js';

export interface Alarm {
  /** The ID of the member that has raised it. */
  readonly memberID: string;
  /** The .proto file of the npm package etcd3 spells these names differently from etcd. */
  readonly alarm: string | number;
}

type Caller = Pick<Etcd, 'call'>;

export const nameOf = ({ alarm }: Alarm): string => String(alarm).toUpperCase();

export async function readAlarms(etcd: Caller, signal: AbortSignal): Promise<readonly Alarm[]> {
  const request = { action: 'Get', memberID: '0', alarm: 'None' };
  const call = { service: 'Maintenance', method: 'alarm', request, what: 'list the alarms' } as const;
  return (await etcd.call<{ readonly alarms: readonly Alarm[] }>(call, signal)).alarms;
}

/** Reads the alarms of all etcd members. */
export function etcdAlarms(etcd: Caller): EtcdAlarms {
  return { list: async (signal) => [...new Set((await readAlarms(etcd, signal)).map(nameOf))].sort() };
}

export async function disarm(etcd: Caller, { memberID, alarm }: Alarm, signal: AbortSignal): Promise<void> {
  const request = { action: 'Deactivate', memberID, alarm };
  await etcd.call({ service: 'Maintenance', method: 'alarm', request, what: 'clear an alarm' }, signal);
}

const REWRITE_LIMIT: Milliseconds = 300_000;

/** Drops the earlier values of all keys. */
export async function compact(etcd: Pick<Etcd, 'call' | 'get'>, signal: AbortSignal): Promise<void> {
  const request = { revision: String((await etcd.get('/', signal)).revision), physical: true };
  await etcd
    .call({ service: 'KV', method: 'compact', request, what: 'compact', timeout: REWRITE_LIMIT }, signal)
    .catch((error: unknown) => {
      if (!String(error).includes('has been compacted')) throw error;
    });
}

/** Gives the free space back. @param member a client that knows only one member, which answers nothing else meanwhile */
export async function defragment(member: Caller, signal: AbortSignal): Promise<void> {
  const call = { service: 'Maintenance', method: 'defragment', request: {}, what: 'defragment' } as const;
  await member.call({ ...call, timeout: REWRITE_LIMIT }, signal);
}
