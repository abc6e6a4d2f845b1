import { hostIn, parseAddress } from '../domain/address.js';
import { hasCode } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import type { Etcd } from '../adapters/etcd/client/client.js';
import { nodeApi, type ClientIdentity } from '../adapters/grpc/client.js';
import type { Notices } from '../operations/recovery/notices.js';
import { monotonic } from '../util/time/clock.js';
import { listens } from '../util/net/listens.js';

export const CONNECT_LIMIT: Milliseconds = 900;
export const ANSWER_LIMIT: Milliseconds = 2_000;

/** The daemons renew a lease more often than this. */
const ETCD_SILENCE: Milliseconds = 5_000;

export const hears = ({ heardAt = -Infinity }: Etcd): boolean => monotonic() - heardAt < ETCD_SILENCE;

/** gRPC would go on connecting to a dead host for two minutes. */
export function isOpen(host: string, port: number, signal: AbortSignal): Promise<boolean> {
  return listens(parseAddress(host), port, CONNECT_LIMIT, signal);
}

/** Returns a function that exchanges notices with a member. Its result says whether that has answered. */
export function exchanger(
  notices: Notices,
  identity: ClientIdentity,
): (api: string, signal: AbortSignal) => Promise<boolean> {
  return async (endpoint, signal) => {
    if (!(await isOpen(hostIn(endpoint), Number(/\d+$/.exec(endpoint)?.[0]), signal))) return false;
    const api = nodeApi(endpoint, identity);
    try {
      const theirs = await api.recovery?.(notices.signed ?? '', ANSWER_LIMIT, signal);
      if (theirs) await notices.learn(theirs);
      return true;
    } catch (error) {
      // A busy host may take the next call. An earlier release will not.
      return hasCode(error, 'unsupported');
    } finally {
      api.close();
    }
  };
}
