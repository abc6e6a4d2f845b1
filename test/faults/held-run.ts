import { setTimeout as delay } from 'node:timers/promises';
import { FailoverRun } from '../acceptance/failover-run.js';
import type { Cluster } from '../acceptance/cluster.js';
import type { HoldPoint } from './hold.js';

let holds = 0;

/**
 * How long to keep retrying a refused switchover. On a busy machine, the cluster can take a while to become healthy.
 */
const acceptedWithinMs = 60_000;

/** The delay before the test retries a refused switchover. Immediate retries would only slow down the cluster. */
export const refusedMs = 2_000;

export interface HeldRunOptions {
  /** A wrapper command for `pgcm failover`, for example `env` to set more environment variables. */
  readonly through?: readonly string[];
  readonly args?: readonly string[];
}

/** A run of `pgcm failover` on the test host client01. It blocks at a chosen step until the test calls release(). */
export class HeldRun {
  private constructor(
    private readonly cluster: Cluster,
    readonly run: FailoverRun,
    readonly step: string,
    private readonly file: string,
  ) {}

  /**
   * Starts the switchover, and waits until it is blocked in `step`. On a busy machine, the cluster may be unhealthy for
   * a moment. `pgcm failover` then refuses to start (exit status 3), and this method tries again.
   */
  static async at(
    cluster: Cluster,
    step: string,
    point: HoldPoint,
    options: HeldRunOptions = {},
  ): Promise<HeldRun> {
    const deadline = performance.now() + acceptedWithinMs;
    for (;;) {
      const held = await HeldRun.start(cluster, step, point, options);
      try {
        await held.held();
        return held;
      } catch (error) {
        held.run.signal('SIGKILL');
        const refused = held.run.ended && (await held.run.status()) === 3;
        if (!refused || performance.now() > deadline) throw error;
        await delay(refusedMs);
      }
    }
  }

  /** Starts the switchover, and returns immediately. Call held() to wait until the switchover is blocked in `step`. */
  static async start(
    cluster: Cluster,
    step: string,
    point: HoldPoint,
    { through = [], args = [] }: HeldRunOptions = {},
  ): Promise<HeldRun> {
    holds += 1;
    const file = `/run/hold-${holds}`;
    await cluster.output('client01', 'touch', file);
    const program = {
      argv: [...through, 'node', '/opt/pgcm/dist/test/faults/held-main.js'],
      environment: { TEST_HOLD_AT: `${step}:${point}`, TEST_HOLD_FILE: file },
    };
    const run = await FailoverRun.startProgram(cluster.playground, 'client01', program, ...args);
    return new HeldRun(cluster, run, step, file);
  }

  held(): Promise<void> {
    return this.run.reached('test.held', this.step);
  }

  async release(): Promise<void> {
    await this.cluster.output('client01', 'rm', '-f', this.file);
  }
}
