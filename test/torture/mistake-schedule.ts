import { Random } from './random.js';

/**
 * When the administrator can make each kind of mistake.
 * - start: once, at the start of the run
 * - before: right before a storm, while the cluster is healthy
 * - any: before a storm, or in the middle of it
 * - after: when the cluster has recovered from a storm
 */
const moments = {
  // All nodes get one WAL archive, and the test takes a base backup.
  archive: 'start',
  // Each member gets its own work_mem with ALTER SYSTEM.
  'own setting': 'start',
  // postgresql.conf gets an unknown name, a wrong value or a syntax error. The test corrects it later.
  typo: 'any',
  // max_connections or a related limit changes. The value takes effect when a fault restarts the member.
  'raised limit': 'any',
  'lowered limit': 'any',
  // postgresql.conf gets a recovery target, and the test creates restore points with its name.
  'recovery target': 'any',
  // ALTER SYSTEM RESET removes all settings of a standby, or one of pgcm's settings.
  // In a storm, the standby could be promoted at the same moment. These two would then switch off synchronous
  // replication on a primary, and nothing could protect its commits.
  'reset all': 'before',
  'reset setting': 'before',
  // pg_wal_replay_pause() on a standby.
  'paused replay': 'any',
  // hot_standby_feedback = on, on all members.
  'standby feedback': 'any',
  // A write transaction with 100 savepoints stays open across a checkpoint.
  savepoints: 'any',
  'savepoints and cold start': 'after',
  // Both commands of the archive are slow, or fail, while the primary fills up to six WAL files.
  'slow archive': 'any',
  'failing archive': 'any',
} as const;

export type MistakeKind = keyof typeof moments;
export const mistakeKinds = Object.keys(moments) as readonly MistakeKind[];
/** The kinds that come with the storms. */
export type RepeatedKind = Exclude<MistakeKind, 'archive' | 'own setting'>;

export interface PlannedMistake {
  readonly kind: RepeatedKind;
  /** A number means milliseconds after the start of the storm. */
  readonly at: number | 'before' | 'after';
  /** Milliseconds until the mistake ends, if it ever does. */
  readonly lasts: number;
  /** Random numbers in [0, 1), which select the members and the values. */
  readonly draws: readonly number[];
}

const perStorm = 4;
/** The first fault of a storm needs the first seconds for itself. */
const [earliestMs, latestMs] = [6_000, 22_000];
const shortestMs = 3_000;
/** Mistakes end by this time, so that they do not make a storm longer. */
export const mistakesEndMs = 30_000;

export function needsArchive(kinds: readonly MistakeKind[]): boolean {
  return kinds.some((kind) => kind.endsWith('archive'));
}

/**
 * Plans the mistakes, and uses every kind once before it repeats any. It has its own random numbers, so a seed plans the
 * same faults with and without mistakes.
 */
export class MistakeSchedule {
  readonly #random: Random;
  readonly #kinds: readonly RepeatedKind[];
  #deck: RepeatedKind[] = [];

  constructor(seed: number, kinds: readonly MistakeKind[]) {
    this.#random = new Random(~seed);
    this.#kinds = kinds.filter((kind): kind is RepeatedKind => moments[kind] !== 'start');
  }

  /** The mistakes for the next storm. */
  next(): readonly PlannedMistake[] {
    if (this.#deck.length === 0) this.#deck = this.#random.shuffled(this.#kinds);
    return this.#deck.splice(0, perStorm).map((kind) => this.#plan(kind));
  }

  #plan(kind: RepeatedKind): PlannedMistake {
    const random = this.#random;
    const moment = moments[kind];
    const inStorm = moment === 'any' && random.next() < 0.4;
    const start = inStorm ? random.between(earliestMs, latestMs) : 0;
    return {
      kind,
      at: inStorm ? start : moment === 'after' ? 'after' : 'before',
      lasts: random.between(shortestMs, mistakesEndMs - start),
      draws: Array.from({ length: 8 }, () => random.next()),
    };
  }
}
