// Stand-ins for what the simulation leaves out.
import type { Collations } from '../../src/domain/checks/sort-order.js';
import type { MemberOptions } from '../../src/member/options.js';
import { sleep } from '../../src/util/time/deadline.js';
import type { Service } from '../../src/util/tasks/service-group.js';
import type { Vitals } from '../../src/util/tasks/vitals.js';

/** For a part that no simulated run should need. Its use ends the run, even if pgcm catches the error. */
export function absent(what: string): () => Promise<never> {
  return () => {
    const error = new Error(`the simulation does not include ${what}`);
    void Promise.reject(error);
    return Promise.reject(error);
  };
}

const libraries = () => Promise.resolve({ glibc: '2.36', icu: '72' });

/** Checks that never find anything. */
export const quietParts: Pick<MemberOptions, 'disks' | 'trials' | 'presence'> & {
  readonly collations: Collations;
} = {
  disks: { limits: () => Promise.resolve([]), finish: () => Promise.resolve() },
  collations: {
    installed: libraries,
    running: libraries,
    inUse: () => Promise.resolve({ used: [], stale: [] }),
  },
  trials: {
    local: () => Promise.resolve({ failures: [], untried: 0 }),
    replicate: () => Promise.resolve({ kind: 'passed' }),
    etcd: () => Promise.resolve([]),
    ofProxies: () => Promise.resolve(undefined),
  },
  presence: { wasOn: () => Promise.resolve(false), parts: absent('backups') },
};

/** systemd would restart a daemon with a stuck loop. Here that is a failure. */
export function watchdog(vitals: Vitals): Service {
  return {
    name: 'watchdog',
    async run(signal) {
      // After a freeze, the loops get one interval to run again.
      for (let before: string | undefined; (await sleep(10_000, signal)) === 'elapsed'; before = vitals.stuck)
        if (before !== undefined && vitals.stuck !== undefined) throw new Error(vitals.stuck);
    },
  };
}
