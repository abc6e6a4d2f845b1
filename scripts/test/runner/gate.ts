// The release gate: the quick tests, a fixed list of slow files, and some of the others, which take turns.
import { oneOf } from './stages.js';

/** What guards the data, and the main path of each feature. */
const fixed = oneOf(
  'simulation: .*',
  'acceptance: (upgrade|newest|torture|lost-hosts|standby-lost|hanging-disk|switchover|hold|agent|patroni-switchover|package)',
  'contract: native-(archive|crashes|from-backup|handover|hazards|network|operations|takeover|without-etcd)',
  'contract: (server-(archive-.*|compare|copy)|restore-safety|recovery-wal|wal-sectors|diverged-standby|names-lock)',
  'contract: (agent-promotion|etcd-(lock|restore|rights)|hold-timeout|read-only-endpoint|renew|web-page)',
  'contract on \\w+: (etcd-facts|pgbouncer-contract|replication-manager)',
  'upgrade from 15: native-upgrade',
);

/** The sum of the durations of the files that take their turn in one run. */
const turnsMs = 20 * 60_000;

/** For a file that has never passed. */
const unknownMs = 5 * 60_000;

interface Waiting {
  readonly ms: number | undefined;
  /** When it last passed, as in `toISOString`. */
  readonly passedAt: string | undefined;
}

export function isFixed(id: string): boolean {
  return fixed.test(id);
}

/** The files that passed longest ago. The first one gets its turn however long it takes, so that none waits forever. */
export function nextTurns<T extends Waiting>(files: readonly T[]): readonly T[] {
  const queue = files.toSorted(
    (a, b) => (a.passedAt ?? '').localeCompare(b.passedAt ?? '') || (a.ms ?? 0) - (b.ms ?? 0),
  );
  const turns: T[] = [];
  let left = turnsMs;
  for (const file of queue) {
    const ms = file.ms ?? unknownMs;
    if (ms > left && turns.length > 0) continue;
    turns.push(file);
    left -= ms;
  }
  return turns;
}
