/** An import of 2 GB, while pgbench writes to the source and each flush of the WAL takes 4 ms more. */
import { spread, type Spread } from '../common/measure.js';
import { APP, AS_POSTGRES, DIRECT, PSQL, type InstalledImport, type Moves } from './site.js';

export interface BusyImport extends Moves {
  readonly bytes: number;
  readonly copy_ms: number;
  readonly pg_dump_ms: number;
  /** How old the newest row in the cluster was, each second, and how many commits a second pgbench has reached then. */
  readonly lag_ms: Spread;
  readonly commits_per_second: number;
  readonly dry_run_ms: number;
  /** The whole command, after the dry run. */
  readonly switch_ms: number;
  readonly commits_per_second_in_moves: number;
}

const TABLES = 8;
const ROWS = 440_000;
const LAG_SECONDS = 45;

/** The hosts share few processors, so only the measurement of the lag has the full rate. */
const FULL_RATE = 1_000;
const USUAL_RATE = 250;

const FLUSH = ['commit_delay=4000', 'commit_siblings=0'];

const table = (name: string): string => `
  create table ${name} as select i as id, hashint4(i) as customer, 0 as n, repeat(md5(i::text), 15) as pad from generate_series(1, ${ROWS}) i;
  alter table ${name} add primary key (id); create index on ${name} (customer);`;

const SCHEMA = `${Array.from({ length: TABLES }, (_, at) => table(`orders${at}`)).join('')}
  create table t2 (id serial primary key, pad text); create table history (id bigserial primary key, at timestamptz default now()); vacuum analyze;`;

const TRANSACTION = `\\set id random(1, ${ROWS})
with changed as (update orders0 set n = n + 1 where id = :id) insert into history default values`;

const LAG = `for _ in $(seq ${LAG_SECONDS}); do sleep 1; echo 'select round(1000 * extract(epoch from now() - at)) from history order by id desc limit 1;'; done | ${PSQL} app`;

export async function measureBusySource(site: InstalledImport, runs: number): Promise<BusyImport> {
  let commits = 0;
  /** pgbench fails, and the benchmark with it, if one of its clients gets an error. */
  const underLoad = async <T>(
    uri: string,
    rate: number,
    work: () => Promise<T>,
  ): Promise<{ result: T; reached: number }> => {
    const pgbench = `echo $$ >/run/pgbench.pid; exec pgbench -n -c 16 -M prepared -R ${rate} -T 1800 -f - ${uri}`;
    const [report, result] = await Promise.all([
      site.run('app1', pgbench, TRANSACTION),
      work().finally(() => site.run('app1', 'kill -ALRM $(cat /run/pgbench.pid)')),
    ]);
    commits += Number(/actually processed: (\d+)/.exec(report)?.[1]);
    return { result, reached: Math.round(Number(/^tps = ([\d.]+)/m.exec(report)?.[1])) };
  };
  await site.timed(
    `pgcm config set wal_level=logical ${FLUSH.join(' ')} --restart && pgcm failover --to pg01`,
  );
  await site.createSource(SCHEMA);
  const settings = [
    ...FLUSH.map((one) => `alter system set ${one}`),
    'select pg_reload_conf()',
    'checkpoint',
  ];
  await site.run('app1', `runuser -u postgres -- ${PSQL} -p 5499`, settings.join(';\n'));
  const bytes = Number(await site.run('app1', `${PSQL} ${DIRECT}`, `select pg_database_size('app')`));

  const plain = await underLoad(DIRECT, USUAL_RATE, () => site.dumpAndRestore());
  const copy = await underLoad(DIRECT, USUAL_RATE, () => site.copy());
  const lag = await underLoad(DIRECT, FULL_RATE, () => site.run('pg01', AS_POSTGRES, LAG));
  const moving = await underLoad(APP, USUAL_RATE, async () => {
    const times = {
      dry_run_ms: await site.timed('pgcm import switch --dry-run'),
      switch_ms: await site.move(),
    };
    for (let run = 1; run < runs; run += 1) await site.move();
    return times;
  });
  const moves = await site.finish();
  const kept = Number(
    await site.run(
      'app1',
      `${PSQL} ${APP}`,
      'select least(count(*), (select sum(n) from orders0)) from history',
    ),
  );
  return {
    ...moves,
    ...moving.result,
    bytes,
    lost: moves.lost + Math.max(0, commits - kept),
    copy_ms: copy.result,
    pg_dump_ms: plain.result,
    lag_ms: spread(lag.result.trim().split('\n').map(Number)),
    commits_per_second: lag.reached,
    commits_per_second_in_moves: moving.reached,
  };
}
