import type { Socket } from 'node:net';
import type { Milliseconds } from '../../domain/time.js';

/** Following one probe in this many is enough, and costs an idle member next to nothing. */
const PROBES_PER_SAMPLE = 10;

/** After this time, the kernel begins to check a waiting connection. Node.js lets it give up 10 s later. */
const KEEPALIVE_DELAY: Milliseconds = 1_000;

/**
 * Follows the probes that the kernel of a host has answered, but that pgcm there has not accepted yet. They stay in the
 * port's queue even if they are closed. With a full queue, that kernel answers no more, and the host looks dead.
 *
 * A longer queue is no cure: a standby of 0.4.0 notices a stuck primary only when it is full.
 */
export class QueuedProbes {
  readonly #samples = new Set<Socket>();
  #answered = 0;
  #fullSince: Milliseconds | undefined;

  /** Whether probes wait in the queue. A single sample may be on its way, or may have been the host's last answer. */
  get areWaiting(): boolean {
    return this.#samples.size > 1;
  }

  /**
   * When the queue became full, unless it has drained since. That also shows that the host is alive, because keepalives
   * would end the samples otherwise.
   */
  get fullSince(): Milliseconds | undefined {
    return this.#fullSince;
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
      if (!this.areWaiting) this.#fullSince = undefined;
    });
    probe.setTimeout(0).setKeepAlive(true, KEEPALIVE_DELAY).resume().end();
  }

  /** Call this if the port has been silent since that time, although its host is up. */
  noteSilence(since: Milliseconds): void {
    if (this.areWaiting) this.#fullSince = since;
  }

  forget(): void {
    for (const sample of this.#samples) sample.destroy();
    this.#samples.clear();
    this.#fullSince = undefined;
  }
}
