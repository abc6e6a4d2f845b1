/** `bench takeover`: how long a follower needs to become a cluster, and how many seconds of commits it lacks. */
import { setTimeout } from 'node:timers/promises';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, readmeHosts } from '../../playground/hosts/installed.js';
import { runNumbers } from '../common/benchmark.js';
import { spread, type Spread } from '../common/measure.js';
import { statements } from '../upgrade.js';

export interface TakeoverOptions {
  readonly runs: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Figures {
  readonly megabytes: number;
  readonly takeover_ms: Spread;
  readonly lost_ms: Spread;
}

const MEGABYTES = [100, 1_000] as const;
const ARCHIVE_TIMEOUT = 60_000;
const APP =
  "psql -XAtq -v ON_ERROR_STOP=1 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass'";
const INIT = 'pgcm init --from-backup /mnt/shared/kit.json';
const SOURCE = 'pg02';
const FOLLOWER = 'pg03';

export async function benchTakeover(
  options: TakeoverOptions,
): Promise<{ readonly bench: 'takeover'; readonly results: readonly Figures[] }> {
  const { runs, print, signal } = options;
  const hosts = await bootReadmeHosts({ name: 'bench-takeover', isInstalled: true, log: print, signal });
  try {
    const measured: { megabytes: number; takeover: number; lost: number }[] = [];
    for (const number of runNumbers(runs))
      for (const megabytes of MEGABYTES) {
        // The loss depends on when the source dies between two archived files, so the runs cover that interval evenly.
        const { takeover, lost } = await measure(
          hosts,
          megabytes,
          (ARCHIVE_TIMEOUT * (number - 0.5)) / runs,
          signal,
        );
        print(
          `${megabytes} MB, run ${number}: the promotion took ${takeover} ms, and ${lost} ms of commits are lost`,
        );
        measured.push({ megabytes, takeover, lost });
      }
    const results = MEGABYTES.map((megabytes) => {
      const own = measured.filter((one) => one.megabytes === megabytes);
      return {
        megabytes,
        takeover_ms: spread(own.map(({ takeover }) => takeover)),
        lost_ms: spread(own.map(({ lost }) => lost)),
      };
    });
    return { bench: 'takeover', results };
  } finally {
    await hosts.end();
  }
}

/** @param lifetime how long the source lives after it has archived a file */
async function measure(
  hosts: Hosts,
  megabytes: (typeof MEGABYTES)[number],
  lifetime: number,
  signal: AbortSignal,
): Promise<{ takeover: number; lost: number }> {
  const run = (host: string, command: string, input = ''): Promise<string> =>
    hosts.check(host, command, { input, timeoutMs: 900_000, signal });
  await run(SOURCE, 'pgcm init');
  await run(SOURCE, APP, `${statements({ tables: 10, megabytes })} create table ticks (at timestamptz)`);
  await run(
    SOURCE,
    `echo 'insert into ticks values (clock_timestamp()) \\watch 0.05' >/root/ticks.sql && systemd-run ${APP} -f /root/ticks.sql &&
     install -d -o postgres /mnt/shared/backups && pgcm backup setup /mnt/shared/backups --verify-every 0 && pgcm backup now &&
     pgcm backup kit >/mnt/shared/kit.json`,
  );
  await run(FOLLOWER, `${INIT} --follow`);
  await run(SOURCE, 'runuser -u postgres -- psql', 'select pg_switch_wal()');
  await setTimeout(lifetime, undefined, { signal });
  const lostAt = Date.now();
  await hosts.kill(SOURCE);
  // --force skips only the wait for the source's first minute of silence.
  await run(FOLLOWER, `${INIT} --force && ${APP}`, 'insert into ticks values (null)');
  const takeover = Date.now() - lostAt;
  const lastCommit = Number(
    await run(FOLLOWER, APP, 'select (1000 * extract(epoch from max(at)))::int8 from ticks'),
  );
  await hosts.kill(FOLLOWER);
  await run('pg01', 'rm -r /mnt/shared/backups');
  for (const host of [SOURCE, FOLLOWER] as const) {
    await hosts.discard(host);
    await hosts.up(host, readmeHosts[host], 'pg01');
  }
  return { takeover, lost: lostAt - lastCommit };
}
