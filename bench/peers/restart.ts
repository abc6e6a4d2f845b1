/** `bench restart`: how much longer do clients wait in a restart of the whole cluster than in one switchover? */
import { benchPeers, type PeersOptions, type PeersReport } from './peers.js';

export interface RestartReport extends Omit<PeersReport, 'bench' | 'event'> {
  readonly bench: 'restart';
  /** pgcm's median longest wait in a restart, divided by that in a switchover. */
  readonly wait_ratio: number | undefined;
}

export async function benchRestart(options: Omit<PeersOptions, 'event'>): Promise<RestartReport> {
  const only = options.only.length > 0 ? options.only : ['pgcm-native', 'patroni'];
  const { clients, versions, contenders } = await benchPeers({ ...options, only, event: 'restart' });
  const [restart, switchover] = ['pgcm_native', 'pgcm_native_switchover'].map(
    (key) => contenders[key]?.max_wait_ms.median,
  );
  const ratio = restart === undefined || switchover === undefined ? undefined : restart / switchover;
  return {
    bench: 'restart',
    clients,
    versions,
    contenders,
    wait_ratio: ratio && Math.round(ratio * 100) / 100,
  };
}
