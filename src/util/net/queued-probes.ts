import type { Socket } from 'node:net';
import type { Milliseconds } from '../../domain/time.js';

/** How many probes of all members may wait in a port's queue. In 0.4.0, it has only 511 places. */
const QUEUE_PLACES = 500;

/** Following one probe in this many is exact enough, and costs an idle member next to nothing. */
const PROBES_PER_SAMPLE = 10;

/** After this time, the kernel begins to check a waiting connection. Node.js lets it give up 10 s later. */
const KEEPALIVE_DELAY: Milliseconds = 1_000;

/**
 * Counts the probes that the kernel of a host has answered, but that pgcm there has not accepted yet. They stay in the
 * port's queue even if they are closed. With a full queue, that kernel answers no more, and the host looks dead.
 */
export class QueuedProbes {
  readonly #samples = new Set<Socket>();
  #answered = 0;

  /** Closes a probe that has just connected. A sample stays half open, until the other side closes it too. */
  close(probe: Socket): void {
    this.#answered += 1;
    if (this.#answered % PROBES_PER_SAMPLE !== 0) {
      probe.destroy();
      return;
    }
    this.#samples.add(probe);
    probe.once('close', () => this.#samples.delete(probe));
    probe.setTimeout(0).setKeepAlive(true, KEEPALIVE_DELAY).resume().end();
  }

  /**
   * Whether this member has used its share of the queue. That also shows that the host is alive, because keepalives
   * would end the samples otherwise.
   * @param watchers how many members may be probing the same port
   */
  hasFilledShare(watchers: number): boolean {
    // A single sample may be on its way, or may have been the host's last answer.
    const { size } = this.#samples;
    return size > 1 && size * PROBES_PER_SAMPLE * Math.max(1, watchers) >= QUEUE_PLACES;
  }

  forget(): void {
    for (const sample of this.#samples) sample.destroy();
    this.#samples.clear();
  }
}
