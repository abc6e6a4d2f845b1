import type { MandateCheck, OnBehalfOf } from '../../domain/cluster/mandate.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline } from '../../util/time/deadline.js';

/** How long a check of the failover lock stays valid, measured from the start of the etcd read. */
const CHECK_VALID_FOR: Milliseconds = 1_000;

/** The result of a successful check: a moment ago, the sender was allowed to make this request. */
export interface Granted {
  /**
   * Call this right before you carry out the request. If the last check is older than CHECK_VALID_FOR, this method
   * checks the failover lock again. The last check can be that old if this process was frozen, for example.
   * @throws PgcmError with the code `lock-lost`, `unavailable` or `timed-out`
   */
  stillGood(): Promise<void>;
}

/**
 * Checks an API request against the failover lock in etcd. While a switchover holds this lock, only that switchover may
 * change the cluster. See MandateCheck.
 */
export class MandateGate {
  readonly #check: MandateCheck;
  /** The timeout for one read. */
  readonly #timeout: Limit;

  constructor(check: MandateCheck, timeout: Limit) {
    this.#check = check;
    this.#timeout = timeout;
  }

  /**
   * Checks the lock. Use this if you carry out the request immediately.
   * @throws PgcmError with the same codes as `Granted.stillGood`
   */
  async pass(whom: OnBehalfOf, signal: AbortSignal): Promise<void> {
    await (await this.open(whom, signal)).stillGood();
  }

  /**
   * Checks the lock. Use this if you have other work to do before you carry out the request. After that work, call
   * `stillGood` on the result.
   * @throws PgcmError with the same codes as `Granted.stillGood`
   */
  async open(whom: OnBehalfOf, signal: AbortSignal): Promise<Granted> {
    let began = await this.#read(whom, signal);
    return {
      stillGood: async () => {
        // If every read takes longer than CHECK_VALID_FOR, this loop continues until the caller gives up.
        while (monotonic() - began > CHECK_VALID_FOR) began = await this.#read(whom, signal);
      },
    };
  }

  /**
   * @returns the start time of the read. The age of the check is measured from this time, because the lock can be lost
   * while etcd's response is still in transit.
   */
  async #read(whom: OnBehalfOf, signal: AbortSignal): Promise<Milliseconds> {
    const began = monotonic();
    await runWithDeadline(
      'reading the failover lock to check whether this request is allowed',
      this.#timeout,
      signal,
      (on) => this.#check.verify(whom, on),
    );
    return began;
  }
}
