import { z } from 'zod';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import type { KeyValue } from '../../adapters/etcd/client/kv.js';
import { keys, loginKeys } from '../../adapters/etcd/stores/keys.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import { isAppIdentity } from '../../setup/join/app-names.js';
import { parseStored, withFormat } from '../../setup/stored-file.js';
import { monotonic } from '../../util/time/clock.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { onDisk } from './notices.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { readState } from '../../util/files/state-reader.js';

/** Every member keeps what a new etcd would need, so that it does not matter which hosts are lost. */

export const storedKeys = z.array(z.tuple([z.string(), z.string()]).readonly()).readonly();

export type StoredKeys = z.infer<typeof storedKeys>;

const etcdCopy = z.looseObject({
  cluster: z.string(),
  members: z
    .array(z.object({ name: z.string(), clientUrls: z.array(z.string()).readonly(), isLearner: z.boolean() }))
    .readonly(),
  /** The users of the application hosts. */
  apps: z.array(z.string()).readonly(),
  /** The names of their own roles. Earlier releases omit them. */
  roles: z.array(z.string()).readonly().optional(),
  /** The keys without a lease, in the order of their last changes. */
  keys: storedKeys,
});

export type EtcdCopy = z.infer<typeof etcdCopy>;

/** The daemons write the other keys again by themselves. */
const COPIED = [keys.coordination, keys.journal, keys.history, keys.repositories, keys.proxiesSeen];

export async function copyKeys(etcd: Etcd, signal: AbortSignal): Promise<StoredKeys> {
  const ranges = [{ key: keys.entitlement }, ...COPIED.map((prefix) => ({ prefix }))];
  const found = await Promise.all(ranges.map((range) => etcd.readTogether(range, signal)));
  // A cluster that was set up by hand has no such keys, and its roles in etcd have no right on them.
  const logins = await etcd.getPrefix(loginKeys.all, signal).catch((error: unknown) => {
    if (!isDenied(error)) throw error;
    return { kvs: [] };
  });
  return [...found, logins]
    .flatMap(({ kvs }) => kvs.filter(({ lease }) => lease === 0n))
    .sort((a, b) => Number(a.modRevision - b.modRevision))
    .map(({ key, value }) => [key, value.toString()]);
}

export async function copyEtcd(etcd: Etcd, signal: AbortSignal): Promise<EtcdCopy> {
  const admin = new EtcdAdmin(etcd);
  return {
    keys: await copyKeys(etcd, signal),
    cluster: await admin.clusterId(signal),
    members: (await admin.members(signal))
      .filter(({ name }) => name !== '')
      .map(({ name, clientUrls, isLearner }) => ({ name, clientUrls, isLearner })),
    apps: (await admin.users(signal)).filter(isAppIdentity),
    roles: (await admin.roles(signal)).filter(isAppIdentity),
  };
}

export function readEtcdCopy(file: string): Promise<EtcdCopy | undefined> {
  return onDisk(file, () => readState(file, 'etcd-copy.json', (text) => parseStored(etcdCopy, text, file)));
}

/** A copy waits for a quiet moment, because clients may be waiting during a series of changes. */
const QUIET: Milliseconds = 1_000;
const LONGEST_DELAY: Milliseconds = 5_000;
const RETRY: Milliseconds = 5_000;
/** A switchover or a failover enters the history a moment after its last change. */
const FOLLOW_UP: Milliseconds = 15_000;

export interface CopyKeeperOptions {
  readonly copy: (signal: AbortSignal) => Promise<EtcdCopy>;
  readonly file: string;
  readonly log: Log;
}

export class CopyKeeper implements Service {
  readonly name = 'keeping a copy of etcd';
  readonly #options: CopyKeeperOptions;
  readonly #wake = new WakeUp();
  readonly #problems = new LogOnce();
  #revisions = '';
  #stored = '';

  constructor(options: CopyKeeperOptions) {
    this.#options = options;
  }

  wake(): void {
    this.#wake.now();
  }

  /** Call this with the keys of the members after each change. */
  see(kvs: readonly KeyValue[]): void {
    const revisions = kvs.flatMap(({ lease, modRevision }) => (lease === 0n ? [modRevision] : [])).join();
    if (revisions !== this.#revisions) this.wake();
    this.#revisions = revisions;
  }

  async run(signal: AbortSignal): Promise<void> {
    const usual = superviseRounds.etcdCopy;
    for (let pause = usual, how; (how = await this.#wake.wait(pause, signal)) !== 'aborted';) {
      const end = monotonic() + LONGEST_DELAY;
      while ((await this.#wake.wait(QUIET, signal)) === 'changed' && monotonic() < end);
      pause = (await this.#store(signal)) ? (how === 'changed' ? FOLLOW_UP : usual) : RETRY;
    }
  }

  async #store(signal: AbortSignal): Promise<boolean> {
    const { copy, file, log } = this.#options;
    // Other parts report an etcd that does not answer.
    const found = await copy(signal).catch(() => undefined);
    if (found === undefined) return false;
    const text = JSON.stringify(withFormat(found));
    // An etcd that was emptied must not take the copy with it.
    if (text === this.#stored || !found.keys.some(([key]) => key === keys.entitlement)) return true;
    try {
      await onDisk(file, () => replaceDurably(file, text));
      this.#stored = text;
      this.#problems.settle('file');
      return true;
    } catch (thrown) {
      const error = describeError(thrown);
      if (this.#problems.isNew('file', error))
        log.warn(events.recoveryError, { error }, 'pgcm recover would use an outdated copy of etcd');
      return false;
    }
  }
}
