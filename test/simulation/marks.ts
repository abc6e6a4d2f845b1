// Rare branches of pgcm, known by their lines in the log. A simulation that no longer reaches one has lost power.
import { ROTATION } from './scenarios/names.js';

/** Each mark needs a scenario that nearly always reaches it. Then this many seeds do not miss it by chance. */
export const SEEDS_FOR_MARKS = 5 * ROTATION.length;

const MARKS: Readonly<Record<string, RegExp>> = {
  'a pause is tried again': /pause\.retry/,
  'a pause has ended before the move': /are no longer paused/,
  'a pause outlives its switchover': /pause_request\.vanished/,
  'a switchover fails after its move was requested': /failover\.end .*status=5/,
  'the request of a dead switchover is withdrawn': /withdrew the request/,
  'a hold ends with a new route': /hold\.end outcome=route/,
  'a hold expires': /hold\.end outcome=over/,
  'a promotion loses against a rival': /the record in etcd now names/,
  'a promotion loses its request': /the switchover has given up its request/,
  'a primary that is cut off stops': /pgcm has waited for isolation-timeout/,
  'a silent standby is disconnected': /walsender\.ended/,
  'a diverged member is repaired': /native\.repaired/,
};

export class Marks {
  readonly #counts = new Map(Object.keys(MARKS).map((name) => [name, 0]));
  #seeds = 0;

  count(log: readonly string[]): void {
    this.#seeds += 1;
    for (const [name, pattern] of Object.entries(MARKS))
      if (log.some((line) => pattern.test(line))) this.#counts.set(name, (this.#counts.get(name) ?? 0) + 1);
  }

  /** Empty while there are too few seeds to tell. */
  get missed(): readonly string[] {
    return this.#seeds < SEEDS_FOR_MARKS
      ? []
      : [...this.#counts].filter(([, count]) => count === 0).map(([name]) => name);
  }

  describe(): string {
    const lines = [
      `Of ${this.#seeds} seeds, so many have reached each rare branch:`,
      ...[...this.#counts].map(([name, count]) => `${String(count).padStart(6)}  ${name}`),
      ...this.missed.map((name) => `FAILED: no seed has reached this branch: ${name}`),
    ];
    if (this.#seeds < SEEDS_FOR_MARKS)
      lines.push(`With fewer than ${SEEDS_FOR_MARKS} seeds, a count of 0 is no failure.`);
    return `${lines.join('\n')}\n`;
  }
}
