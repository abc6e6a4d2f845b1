import { describeError } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import type { Log } from '../../../../domain/log.js';
import { LogOnce } from '../../../../util/tasks/log-once.js';
import { retryForever, type Backoff } from '../../../../util/time/retry.js';
import type { Service } from '../../../../util/tasks/service-group.js';
import type { Etcd } from '../../client/client.js';
import { isDenied } from '../../client/failure.js';
import { LeasedRegistration } from '../../client/registration.js';
import { date, object, text } from '../json-record.js';
import { keys } from '../keys.js';
import { refuseNewer, StoredRecord } from '../stored-record.js';

export const nodeState = new StoredRecord<Readonly<Record<'name' | 'api' | 'version' | 'since', string>>>(
  'state of a node',
  16_384,
  object({
    name: text(256, 'The name of the node in the cluster manager.'),
    api: text(256, 'The failover API of the node, as HOST:PORT.'),
    version: text(64, 'The version of pgcm.'),
    since: date('The time at which `pgcm supervise` first registered after its start.'),
  }),
);

export interface NodeRegistrationOptions {
  readonly localName: (signal: AbortSignal) => Promise<string>;
  /** Returns the address of a member, if known. */
  readonly addressOf: (member: string) => string | undefined;
  /** The option bind-address. If it has no host, the API is reached at the address of the node. */
  readonly bindAddress: string;
  readonly version: string;
  readonly log: Log;
}

const RETRY: Backoff = { min: 200, max: 10_000 };

/**
 * Announces this `pgcm supervise` in etcd, for other programs. pgcm reads only its version, in the setup. Some etcd
 * roles have no right to it, so a refusal must disturb nothing else.
 */
export function nodeRegistration(etcd: Etcd, options: NodeRegistrationOptions): Service {
  const { localName, addressOf, bindAddress, version, log } = options;
  const logged = new LogOnce();
  const identify = async (signal: AbortSignal): Promise<{ readonly name: string; readonly api: string }> => {
    const name = await localName(signal);
    // Test the right before the registration asks for a lease and a watch, and retries twice a second.
    await etcd.get(keys.nodes + name, signal);
    if (!bindAddress.startsWith(':')) return { name, api: bindAddress };
    const address = addressOf(name);
    if (address === undefined) throw new Error(`the address of ${name} is not known yet`);
    return { name, api: `${address.includes(':') ? `[${address}]` : address}${bindAddress}` };
  };
  // The other services already report an unreachable etcd or cluster manager.
  const onError = (error: unknown): void => {
    if (!isDenied(error) || !logged.isNew('denied', 'denied')) return;
    log.info(
      events.etcdRegistrationError,
      { key: keys.nodes, error: describeError(error) },
      `pgcm works without this key. If other programs read it, give the etcd role of pgcm supervise the right readwrite on the prefix ${keys.nodes}`,
    );
  };
  const run = async (signal: AbortSignal): Promise<void> => {
    const found = await retryForever(identify, RETRY, signal, onError);
    if (found === undefined) return;
    const value = nodeState.stored({ ...found.value, version, since: new Date().toISOString() });
    const key = keys.nodes + found.value.name;
    const registration = new LeasedRegistration<string>(
      etcd,
      { key, serialise: String, check: refuseNewer },
      log,
    );
    registration.set(value);
    await registration.run(signal);
  };
  return { name: 'registering this node', run };
}
