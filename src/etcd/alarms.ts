import type { EtcdAlarms } from '../domain/checkup.js';
import type { Etcd } from './client/client.js';

/** Reads the alarms of all etcd members. */
export function etcdAlarms(etcd: Pick<Etcd, 'call'>): EtcdAlarms {
  return {
    async list(signal: AbortSignal): Promise<readonly string[]> {
      // The .proto file of the npm package etcd3 spells these names differently from etcd.
      const request = { action: 'Get', memberID: '0', alarm: 'None' };
      const { alarms } = await etcd.call<{ readonly alarms: readonly { readonly alarm: string | number }[] }>(
        { service: 'Maintenance', method: 'alarm', request, what: 'list the alarms' },
        signal,
      );
      return [...new Set(alarms.map(({ alarm }) => String(alarm).toUpperCase()))].sort();
    },
  };
}
