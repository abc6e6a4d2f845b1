import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { EntitlementReading, EntitlementStore } from '../../domain/replication/entitlement.js';
import type { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { untilAborted } from '../../util/time/deadline.js';
import { retryForever, type Backoff } from '../../util/time/retry.js';

export interface ClaimWatchOptions {
  readonly record: Pick<EntitlementStore, 'read' | 'follow'>;
  /** Whether a read has failed for lack of a right. */
  readonly isDenied: (error: unknown) => boolean;
  readonly topology: Latest<PublishedTopology | undefined>;
  /** Called once for each promotion that begins, with the address of the primary that it replaces. */
  readonly onClaim: (primary: string, successor: string, signal: AbortSignal) => void;
  readonly log: Log;
}

const RETRY: Backoff = { min: 500, max: 60_000 };

/** Tells a proxy of a native cluster when a promotion begins. That only saves time, so it may lack the right to look. */
export class ClaimWatch implements Service {
  readonly name = 'watching for promotions';
  readonly #options: ClaimWatchOptions;
  #timeline: number | undefined;

  constructor(options: ClaimWatchOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { record, isDenied, topology, log } = this.#options;
    while (!signal.aborted && topology.value?.silenceTimeout === undefined)
      await topology.changed(undefined, signal);
    const mayRead = (): Promise<boolean> =>
      record.read(signal).then(
        () => true,
        (error: unknown) => {
          if (isDenied(error)) return false;
          throw error;
        },
      );
    // The proxy's other readers report an etcd that does not answer.
    const allowed = await retryForever(mayRead, RETRY, signal, () => undefined);
    if (allowed === undefined) return;
    if (allowed.value) return record.follow((reading) => this.#see(reading, signal), signal);
    log.info(
      events.holdLate,
      {},
      'this proxy may not read /pgcm/entitlement in etcd, so it holds its clients later in a failover. Grant its role that right, and restart pgcm proxy',
    );
    await untilAborted(signal);
  }

  #see(reading: EntitlementReading, signal: AbortSignal): void {
    if (reading.kind !== 'record') return;
    const { claim, primary } = reading.record;
    const isNew = claim?.timeline !== this.#timeline;
    this.#timeline = claim?.timeline;
    if (!isNew || claim === undefined || claim.member === primary) return;
    const replaced = this.#options.topology.value?.members.find(({ name }) => name === primary);
    if (replaced !== undefined) this.#options.onClaim(replaced.address, claim.member, signal);
  }
}
