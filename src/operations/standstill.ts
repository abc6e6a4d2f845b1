import { stuckOn, type Standstill } from '../domain/operations/operation.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { QUICK, reportOf, type World } from './planning.js';

/** How long an operation may show no progress before it is stuck. That aborts nothing. */
const LIMITS = {
  /** A member that it waits for is down. This is enough for a restart of pgcm. */
  absent: 30_000,
  usual: 10 * 60_000,
  /** Work in the background shows its progress seldom or never. */
  quiet: 6 * 3_600_000,
} satisfies Record<string, Milliseconds>;

/** Tells an operation that is stuck from one that is slow. */
export class StandstillWatch {
  #last = { signs: '', since: 0 };

  /**
   * @param awaited the members that the operation waits for
   * @param importTrouble what is wrong with the replication of an import, or ''
   */
  see(world: World, awaited: readonly string[], importTrouble: string): Standstill | undefined {
    const { operation, sinceProgress } = world;
    const { id, kind, steps, orders, waitsFor } = operation;
    // These waits end by themselves within minutes.
    if (orders.some((order) => QUICK.includes(order.kind))) return undefined;
    const jobs = awaited.map((name) => reportOf(world, name)?.job).filter((job) => job?.kind === 'restore');
    // The detail of a job changes with the time alone.
    const signs = JSON.stringify([id, steps.length, waitsFor, jobs.map((job) => [job?.step, job?.percent])]);
    if (signs !== this.#last.signs) this.#last = { signs, since: monotonic() };
    const still = Math.min(
      monotonic() - this.#last.since,
      ...awaited.map((name) => sinceProgress?.get(name) ?? Infinity),
    );
    const absent = awaited.filter((name) => reportOf(world, name) === undefined);
    // Another member may have run the operation until now, and has counted the time.
    if (absent.some((name) => still >= LIMITS.absent || stuckOn(operation)?.includes(name)))
      return { step: steps.length, members: absent };
    const isQuiet =
      kind === 'import'
        ? importTrouble === ''
        : orders.some((order) => kind === 'restore' || kind === 'upgrade' || order.kind === 'confirm');
    return still < LIMITS[isQuiet ? 'quiet' : 'usual'] ? undefined : { step: steps.length, members: awaited };
  }
}
