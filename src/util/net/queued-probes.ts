import type { Socket } from 'node:net';
import type { Milliseconds } from '../../domain/time.js';

/**
 * So many probes of all members can fill a port's queue of 512 places, because other connections wait there too. Do not
 * lengthen that queue: a standby of 0.4.0 notices a stuck primary only when it is full.
 */
const FILLS_QUEUE = 400;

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
  #isFull = false;

  /**
   * Whether the queue has been full, and has not drained since. That also shows that the host is alive, because
   * keepalives would end the samples otherwise.
   */
  get isFull(): boolean {
    return this.#isFull;
  }

  /** Closes a probe that has just connected. A sample stays half open, until the other side closes it too. */
  close(probe: Socket): void {
    this.#answered += 1;
    if (this.#answered % PROBES_PER_SAMPLE !== 0) {
      probe.destroy();
      return;
    }
    this.#samples.add(probe);
    probe.once('close', () => {
      this.#samples.delete(probe);
      if (!this.#hasBacklog) this.#isFull = false;
    });
    probe.setTimeout(0).setKeepAlive(true, KEEPALIVE_DELAY).resume().end();
  }

  /**
   * Call this when the host has stopped answering. A full queue is the likely cause if enough probes wait in it.
   * @param watchers how many members may be probing the same port
   */
  noteSilence(watchers: number): void {
    const waiting = this.#samples.size * PROBES_PER_SAMPLE * Math.max(1, watchers);
    if (this.#hasBacklog && waiting >= FILLS_QUEUE) this.#isFull = true;
  }

  forget(): void {
    for (const sample of this.#samples) sample.destroy();
    this.#samples.clear();
    this.#isFull = false;
  }

  /** A single sample may be on its way, or may have been the host's last answer. */
  get #hasBacklog(): boolean {
    return this.#samples.size > 1;
  }
}
