import { hostAndPort, type Address } from '../../domain/address.js';
import { describeError, hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../exec.js';
import { LogOnce } from '../tasks/log-once.js';

const TIMEOUT: Milliseconds = 2_000;

/**
 * Kills the TCP connections from this host to an unresponsive host. Programs that are blocked on these connections get
 * an error immediately, instead of waiting for the TCP timeout. Without the capability CAP_NET_ADMIN, `ss --kill` has
 * no effect and reports no error, see ss(8).
 */
export class SocketCutter {
  readonly #port: number;
  readonly #log: Log;
  readonly #problems = new LogOnce();

  constructor(port: number, log: Log) {
    this.#port = port;
    this.#log = log;
  }

  /** Kills all connections to `address` on the configured port. Logs the first failure, and never throws. */
  async cut(address: Address, signal: AbortSignal): Promise<void> {
    const argv = ['--no-header', '--tcp', '--numeric', '--kill', 'dst', hostAndPort(address, this.#port)];
    try {
      const { stdout, stderr, status } = await exec('ss', argv, { signal, timeout: TIMEOUT });
      if (status !== 0) {
        this.#warn(stderr.trim() || `ss: exit status ${status}`);
        return;
      }
      const destroyed = stdout.split('\n').filter((line) => line.trim() !== '').length;
      if (destroyed > 0) this.#log.warn(events.socketsDestroyed, { address, connections: destroyed });
    } catch (error) {
      if (!signal.aborted || !hasCode(error, 'aborted')) this.#warn(describeError(error));
    }
  }

  #warn(error: string): void {
    if (!this.#problems.isNew('ss', '')) return;
    this.#log.warn(
      events.socketsDestroyed,
      { error },
      'pgcm could not close the connections to the lost primary. Statements on these connections hang until TCP ' +
        'reports a timeout. See the option destroy-sockets',
    );
  }
}
