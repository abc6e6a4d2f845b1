import { isAddress, parseAddress } from '../../domain/address.js';
import type { HostAnswer } from '../../domain/cluster/host-probe.js';
import type { Milliseconds } from '../../domain/time.js';
import { probeHost } from '../../util/net/probe-host.js';
import type { Etcd } from './client/client.js';
import { hostOf } from './client/endpoint.js';

const ANSWER_LIMIT: Milliseconds = 500;
const PROBE_LIMIT: Milliseconds = 200;

/**
 * The URLs of the members that do not answer, and what their ports say. A member that has started without a majority
 * accepts connections, but answers nothing until it reaches the others.
 */
export async function silentMembers(
  etcd: Pick<Etcd, 'silentMembers'>,
  signal: AbortSignal,
): Promise<ReadonlyMap<string, HostAnswer>> {
  const probes = (await etcd.silentMembers(ANSWER_LIMIT, signal)).map(async (url) => {
    const [host, ports] = [hostOf(url), [Number(new URL(url).port)]];
    const probe = isAddress(host) && probeHost({ host: parseAddress(host), ports }, PROBE_LIMIT, signal);
    return [url, (await probe) || 'unknown'] as const;
  });
  return new Map(await Promise.all(probes));
}
