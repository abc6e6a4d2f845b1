import { z } from 'zod';
import { describeError, PgcmError } from '../../../../domain/errors.js';
import { events } from '../../../../domain/events.js';
import type { Log } from '../../../../domain/log.js';
import type { Revision } from '../../../../domain/routing/route.js';
import type { HeldLock, PauseRequests } from '../../../../domain/stores.js';
import { MOST_PAUSED_FIRST, type PauseRequest } from '../../../../domain/cluster/switchover.js';
import type { Etcd } from '../../client/client.js';
import { GuardedKey, type GuardedOutcome } from '../../client/guarded-key.js';
import type { Compare } from '../../client/kv.js';
import { follow, type ReadOptions } from '../../client/watch.js';
import { choice, count, duration, flag, id, list, revision, sparse, text } from '../json-record.js';
import { refuseNewer, StoredRecord } from '../stored-record.js';
import { keys } from '../keys.js';
import { lockLostError } from './lock-key.js';
import { EtcdHeldLock } from './lock.js';

export const pauseRequest = new StoredRecord<PauseRequest>(
  'pause request',
  4_096,
  sparse(
    {
      id: id('The id of the switchover.'),
      phase: choice(
        ['pause', 'release', 'abort'],
        'In phase `pause`, clients wait. ' +
          'In phase `release`, they continue once PgBouncer uses the new route (see the field `release`) or a later one. ' +
          'In phase `abort`, they continue without waiting for a new route.',
      ),
      release: revision('The etcd revision of the new route. Set only in the `release` phase.').optional(),
      next: revision(
        'An etcd revision that ends the pause early. Clients continue as soon as PgBouncer uses a route with at least ' +
          'this revision. Set only in the `pause` phase. If this field is omitted, clients wait for the `release` phase.',
      ).optional(),
      duration_ms: z.union([z.literal('never'), duration('')]).meta({
        description:
          'The maximum length of the pause. Each proxy starts counting when it first sees this attempt of this switchover. ' +
          'The value `never` means no limit.',
      }),
      timeout_ms: duration('How long PgBouncer may wait for open transactions to end.'),
      attempt: count(
        'Counts the attempts of this switchover to pause the clients, from 1. A higher number begins a new pause.',
      ).optional(),
      only: list(
        id('a proxy-id'),
        MOST_PAUSED_FIRST,
        'If present, only these proxies pause. The others follow when the same attempt is written without this field.',
      ).optional(),
      close_sessions: flag(
        'True once all clients are paused. Each proxy then closes the sessions of its session endpoint.',
      ).optional(),
      is_outage: flag(
        "True for a major upgrade, in which all members stop. Readers wait too, and PgBouncer's own limits for a wait are lifted.",
      ).optional(),
      rehearsal: id(
        'Asks each proxy to try all members now, and to report this id with the results. Before the first pause, the request has the phase `abort` and the attempt 0, and asks for nothing else.',
      ).optional(),
      target: text(
        64,
        "With the rehearsal before a move: the target's address. Each relay reads its sessions, and logs in there.",
      ).optional(),
    },
    'release',
    'next',
  ).refine((request) => (request.phase === 'release') === (request.release !== undefined), {
    path: ['release'],
    error: 'is required in phase release, and is not allowed in other phases',
  }),
);

/**
 * The etcd key through which a switchover asks all proxies to pause their clients. The key uses the same etcd lease as
 * the failover lock. If the process that runs the switchover dies, the lease expires, and etcd deletes the key.
 */
export class EtcdPauseRequests implements PauseRequests {
  readonly #etcd: Etcd;
  readonly #options: ReadOptions;
  readonly #log: Log;
  readonly #guarded: GuardedKey;

  constructor(etcd: Etcd, options: ReadOptions, log: Log) {
    this.#etcd = etcd;
    this.#options = options;
    this.#log = log.with({ key: keys.request });
    this.#guarded = new GuardedKey(etcd, keys.request, refuseNewer);
  }

  async read(signal: AbortSignal): Promise<PauseRequest | undefined> {
    const { kvs } = await this.#etcd.read({ key: keys.request }, signal, this.#options.getTimeout);
    return kvs[0] && pauseRequest.parse(kvs[0].value, keys.request);
  }

  async follow(onRequest: (request: PauseRequest | undefined) => void, signal: AbortSignal): Promise<void> {
    let last: { readonly request: PauseRequest | undefined } | undefined;
    await follow(
      this.#etcd,
      { ...this.#options, range: { key: keys.request }, log: this.#log },
      ({ kvs }) => {
        const request = kvs[0] && this.#parse(kvs[0].value);
        if (request === undefined && last !== undefined && last.request === undefined) return;
        last = { request };
        onRequest(request);
      },
      signal,
    );
  }

  async write(request: PauseRequest, held: HeldLock, signal: AbortSignal): Promise<Revision> {
    const lock = ownLock(held);
    const value = pauseRequest.stored(request);
    const { revision: written } = await this.#withLock(lock, signal, (guard) =>
      this.#guarded.put({ value, lease: lock.lease, guard }, signal),
    );
    return written;
  }

  async clear(held: HeldLock, signal: AbortSignal): Promise<boolean> {
    const lock = ownLock(held);
    const before = await this.#guarded.read(signal);
    await this.#withLock(lock, signal, (guard) => this.#guarded.remove(guard, signal));
    return before !== undefined;
  }

  /**
   * Applies `change` only while this process holds `lock`.
   * @throws PgcmError with the code `lock-lost` if this process has lost the lock. The message names the new holder.
   */
  async #withLock(
    lock: EtcdHeldLock,
    signal: AbortSignal,
    change: (guard: readonly Compare[]) => Promise<GuardedOutcome>,
  ): Promise<Extract<GuardedOutcome, { kind: 'done' }>> {
    for (;;) {
      lock.lost.throwIfAborted();
      const outcome = await change([{ key: lock.key, createRevision: lock.revision }]);
      if (outcome.kind === 'done') return outcome;
      const { kvs } = await this.#etcd.getPrefix(lock.prefix, signal);
      const own = kvs.find((kv) => kv.key === lock.key && kv.createRevision === lock.revision);
      if (own === undefined) throw lockLostError(this.#etcd.name, lock.key, kvs);
    }
  }

  #parse(value: Buffer): PauseRequest | undefined {
    try {
      return pauseRequest.parse(value, keys.request);
    } catch (error) {
      this.#log.warn(events.badValue, { error: describeError(error) }, 'pgcm ignores this pause request');
      return undefined;
    }
  }
}

function ownLock(held: HeldLock): EtcdHeldLock {
  if (held instanceof EtcdHeldLock) return held;
  throw new PgcmError('internal', 'a lock that is not in etcd cannot guard a write to etcd');
}
