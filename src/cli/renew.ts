import { EtcdVipStore } from '../etcd/stores/vip-store.js';
import type { Host } from '../setup/host.js';
import { externalEtcdSettings } from '../setup/external-etcd.js';
import { renew, renewCertificate } from '../setup/renew.js';
import { System } from '../setup/system.js';
import { followVip } from '../vip/follow.js';
import { localPorts } from '../vip/ports.js';
import type { Command } from './context.js';
import { openEtcd } from './parts.js';
import { requireRoot, thisHost } from './setup.js';

export const run: Command<'renew'> = async ({ config, log, signal, stdout }) => {
  requireRoot('renew');
  const etcd = await openEtcd(config, log);
  const say = (text: string): void => stdout.write(`${text}\n`);
  try {
    const isExternalEtcd = externalEtcdSettings(config) !== undefined;
    const host = (): Promise<Host> => thisHost(config);
    const given = { system: new System(signal), etcd, isExternalEtcd, host, log, say, signal };
    // Neither part may keep the other from running.
    const outcomes = [
      ...(await Promise.allSettled([renew(given)])),
      ...(await Promise.allSettled([
        followVip({
          ...given,
          store: new EtcdVipStore(etcd),
          ports: () => localPorts(signal),
          renewCertificate: () => renewCertificate(given),
        }),
      ])),
    ];
    for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    return 0;
  } finally {
    etcd.close();
  }
};
