/** `bench upgrade`: the pause of `pgcm upgrade`, compared with pg_upgrade alone, on the cluster that the README installs. */
import { z } from 'zod';
import { Hosts } from '../playground/hosts/hosts.js';
import { bootReadmeHosts } from '../playground/hosts/installed.js';
import { createOlderCluster } from '../playground/hosts/postgresql.js';
import { runNumbers } from './common/benchmark.js';
import { spread, type Spread } from './common/measure.js';

export const upgradeCases = {
  small: { tables: 10, megabytes: 100 },
  large: { tables: 10, megabytes: 1_000 },
  many: { tables: 1_000, megabytes: 100 },
  most: { tables: 5_000, megabytes: 100 },
} as const;

export type UpgradeCase = keyof typeof upgradeCases;

export interface UpgradeOptions {
  readonly runs: number;
  readonly cases: readonly UpgradeCase[];
  /** Installed hosts with the old version, to use instead of new ones. */
  readonly playground: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Run {
  readonly pause: number;
  readonly predicted: number;
  readonly plain: number;
}

interface Figures {
  readonly tables: number;
  readonly megabytes: number;
  readonly pause_ms: Spread;
  readonly pg_upgrade_ms: Spread;
  /** The prediction, in percent of the pause of the same run. */
  readonly predicted_percent: Spread;
}

const [OLD, NEW] = ['15', '17'];
const APP =
  "psql -XAtq -v ON_ERROR_STOP=1 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass'";
const TABLES_AT_ONCE = 100;

const outcome = z.object({ upgrade: z.object({ predicted_ms: z.number() }) });

/** Upgrades a copy of pg01's data. Prints the milliseconds that pg_upgrade took. */
const PLAIN = `cd /var/lib/postgresql; rm -rf plain; mkdir plain; cd plain
  old=/usr/lib/postgresql/${OLD}/bin new=/usr/lib/postgresql/${NEW}/bin
  $old/pg_basebackup --pgdata old --host /var/run/postgresql --checkpoint fast --no-sync
  rm -f old/standby.signal; : >old/postgresql.auto.conf; : >old/postgresql.conf; echo 'local all all trust' >old/pg_hba.conf
  $old/pg_ctl start --pgdata old --log log -o '-p 5499' >/dev/null; $old/pg_ctl stop --pgdata old >/dev/null
  $new/initdb --pgdata new --no-sync --data-checksums --encoding UTF8 --locale C.UTF-8 >/dev/null; sync --file-system .
  began=$(date +%s%3N)
  $new/pg_upgrade --link --jobs $(nproc) -b $old -B $new -d old -D new >&2
  echo $(($(date +%s%3N) - began)); cd ..; rm -rf plain; sync --file-system .`;

export async function benchUpgrade(
  options: UpgradeOptions,
): Promise<{ readonly bench: 'upgrade'; readonly results: readonly Figures[] }> {
  const { runs, cases, playground, print, signal } = options;
  const boot = { name: 'bench-upgrade', isInstalled: true, release: 'trixie', log: print, signal };
  const hosts = playground === undefined ? await bootReadmeHosts(boot) : Hosts.attach(playground);
  try {
    const log = (line: string): void => print(line.replace(/PGCM_TOKEN=\S+ /, ''));
    if (playground === undefined)
      await createOlderCluster(hosts, OLD, { environment: process.env, log, signal });
    const results: Figures[] = [];
    for (const size of cases.map((name) => upgradeCases[name])) {
      await hosts.check('app1', APP, { input: statements(size), timeoutMs: 900_000, signal });
      const measured: Run[] = [];
      for (const number of runNumbers(runs)) {
        print(`${size.tables} tables, ${size.megabytes} MB, run ${number}`);
        measured.push(await measure(hosts, options));
      }
      results.push({
        ...size,
        pause_ms: spread(measured.map(({ pause }) => pause)),
        pg_upgrade_ms: spread(measured.map(({ plain }) => plain)),
        predicted_percent: spread(measured.map(({ predicted, pause }) => (100 * predicted) / pause)),
      });
    }
    return { bench: 'upgrade', results };
  } finally {
    if (playground === undefined) await hosts.end();
  }
}

/** Each table has an index, a sequence and TOAST. The first has all data, with one row in each page. */
export function statements({ tables, megabytes }: (typeof upgradeCases)[UpgradeCase]): string {
  const create = (number: number): string =>
    `create table if not exists t${number} (id serial primary key, pad text) with (fillfactor = 10)`;
  return [
    'set client_min_messages = warning',
    ...Array.from({ length: Math.ceil(tables / TABLES_AT_ONCE) }, (_, batch) =>
      runNumbers(Math.min(TABLES_AT_ONCE, tables))
        .map((number) => create(batch * TABLES_AT_ONCE + number))
        .join('\\; '),
    ),
    'truncate t1',
    `insert into t1 (pad) select repeat(md5(i::text), 20) from generate_series(1, ${megabytes * 128}) i`,
    '',
  ].join(';\n');
}

/** Upgrades while a client writes, and then goes back for the next run. @throws if the client has seen an error */
async function measure(hosts: Hosts, { print, signal }: UpgradeOptions): Promise<Run> {
  const run = (host: string, command: string, input = ''): Promise<string> =>
    hosts.check(host, command, { input, timeoutMs: 3_600_000, signal });
  const plain = Number(await run('pg01', 'runuser -u postgres -- bash -eu', PLAIN));
  const writing = run(
    'app1',
    `echo $$ >/run/writer.pid; exec ${APP}`,
    "\\timing on\ninsert into t2 (pad) values ('') \\watch 0.05\n",
  ).catch((error: unknown) => String(error));
  const said = await run('pg01', `pgcm upgrade --to ${NEW} --max-pause 10m --json`);
  await run('app1', 'kill -INT $(cat /run/writer.pid)');
  const written = await writing;
  if (/FATAL|ERROR: +(?!canceling statement due to user)/.test(written))
    throw new Error(`the client has seen an error: ${written.slice(-500)}`);
  const pause = Math.max(...[...written.matchAll(/^Time: ([\d.]+)/gm)].map(([, ms]) => Number(ms)));
  const { predicted_ms: predicted } = outcome.parse(JSON.parse(said)).upgrade;
  print(`the pause took ${Math.round(pause)} ms (predicted: ${predicted}), and pg_upgrade alone ${plain} ms`);
  await run('pg01', 'pgcm upgrade --back --yes && pgcm upgrade --finish');
  return { pause, predicted, plain };
}
