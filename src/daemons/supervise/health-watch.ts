import { access } from 'node:fs/promises';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { notifyKeys } from '../../adapters/etcd/stores/keys.js';
import type { ConfigOf } from '../../config/options.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import type { Log } from '../../domain/log.js';
import type { HealthSamples } from '../../member/metrics/finding-metrics.js';
import type { Milliseconds } from '../../domain/time.js';
import { packageFile } from '../../util/files/package-root.js';
import { statePath } from '../../util/files/state-paths.js';
import { periodically } from '../../util/tasks/periodically.js';
import type { Service } from '../../util/tasks/service-group.js';
import { monotonic } from '../../util/time/clock.js';
import { Feed } from '../../web/feed.js';
import { collectorInput } from './web-page.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { untilBeat } from '../../util/time/beat.js';

export interface HealthWatch {
  /** For a scrape. Undefined without a recent verdict. */
  readonly samples: () => HealthSamples | undefined;
  readonly services: readonly Service[];
}

/** A daemon that has just started has more urgent work. */
const FIRST: Milliseconds = 10_000;
const INTERVAL = { known: superviseRounds.health, asked: 20_000 } satisfies Record<string, Milliseconds>;
const UNSCRAPED: Milliseconds = 300_000;
const STALE: Milliseconds = 90_000;

/**
 * Keeps a process with the checks of `pgcm status` running, while metrics are scraped or notifications are on.
 * @param known what this daemon follows in etcd anyway, if it runs PostgreSQL
 */
export function healthWatch(
  config: ConfigOf<'supervise'>,
  etcd: Etcd,
  known: () => Coordination | undefined,
  log: Log,
): HealthWatch {
  const feed = new Feed({
    program: packageFile('dist', 'pgcm', 'web-collector.js'),
    args: ['health'],
    input: collectorInput(config, 'command'),
    loss: 'this host sends no notifications, and has no metric of findings. pgcm tries again',
    log,
  });
  let [scrapedAt, isOn, isWanted] = [-Infinity, false, false];
  let hadUrls = false;
  // With this file, the process starts without etcd. It also deletes the file if notifications are off by now.
  void access(statePath(config['agent-state-dir'], 'notify.json')).then(
    () => (hadUrls = isOn = true),
    () => undefined,
  );
  const iterate = async (signal: AbortSignal): Promise<void> => {
    isOn = known()
      ? known()?.notify !== undefined
      : await etcd.get(notifyKeys.state, signal).then(
          ({ kv }) => kv !== undefined,
          () => isOn,
        );
    isWanted = isOn || hadUrls || monotonic() - scrapedAt < UNSCRAPED;
    hadUrls = false;
    if (isWanted) feed.read();
  };
  const schedule = { first: FIRST, interval: () => untilBeat(INTERVAL[known() ? 'known' : 'asked']) };
  return {
    services: [
      feed,
      { name: 'health', run: (signal) => periodically(schedule, signal, () => iterate(signal)) },
    ],
    samples: () => {
      scrapedAt = monotonic();
      const newest = isWanted ? feed.read() : undefined;
      return newest && newest.age < STALE ? (JSON.parse(newest.text) as HealthSamples) : undefined;
    },
  };
}
