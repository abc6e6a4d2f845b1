/** The data of `bench size`, which has the shape of a production database. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { asPostgres } from '../../playground/cluster.js';
import type { HostStatus } from '../../playground/protocol.js';
import { shell } from '../backup/backups.js';
import { sql } from '../cluster/cluster.js';

export const LONGEST_MS = 3_600_000;

export interface Shape {
  readonly gigabytes: number;
  readonly relations: number;
  /** The size of the table `hot`, which decides how much WAL a member replays. */
  readonly dirtyMegabytes: number;
}

/** Each host believes that it has the whole disk to itself, so it would choose more. */
export const WAL_SETTINGS = { min_wal_size: '256MB', max_wal_size: '3GB', checkpoint_timeout: '15min' };

const TENANTS = 5;

/** Each row of `hot` has a page of its own, so that this cheap statement makes the whole table dirty. */
const DIRTY =
  'set enable_seqscan = off; set enable_bitmapscan = off; set jit = off; update hot set n = n + 1 where id > 0';

/** Each transaction of pgbench adds the same amount to an account, to a branch and to the history. */
const BOOKS = `select accounts = history and branches = history and number = expected, history, transactions
  from (select sum(abalance), count(*) from pgbench_accounts) a (accounts, number),
       (select sum(bbalance), 100000 * count(*) from pgbench_branches) b (branches, expected),
       (select sum(delta), count(*) from pgbench_history) h (history, transactions)`;

/** Partitions with three indexes and one row each, in several databases. */
function tenantsOf({ relations }: Shape): string {
  const parts = `generate_series(1, ${Math.ceil(relations / TENANTS / 4)}) n`;
  return String.raw`create database tenant1 owner app;
    \connect tenant1
    create table events (id bigserial, day int, who int, what varchar(80), primary key (id, day)) partition by list (day);
    create index on events (who); create index on events (what);
    set synchronous_commit = off;
    select format('create table events_%s partition of events for values in (%s)', n, n) from ${parts} \gexec
    insert into events (day, who, what) select n, n, 'created' from ${parts};
    \connect postgres
    select format('create database tenant%s owner app template tenant1', n) from generate_series(2, ${TENANTS}) n \gexec
    `;
}

/** The documents are full pages of hexadecimal digits. They are cut from 32 MB of noise, which is cheaper than hashing each. */
function rowsOf({ gigabytes, relations, dirtyMegabytes }: Shape): string {
  const documents = Math.max(
    1_000,
    Math.round((gigabytes * 0.82 * 2 ** 20 - dirtyMegabytes * 1_024 - relations * 14) / 2),
  );
  const noise = "(select string_agg(sha512(int4send(n)), '') from generate_series(1, 500000) n)";
  return `create table hot (id int primary key, n int, filler text) with (fillfactor = 10, autovacuum_enabled = off);
    insert into hot select n, 0, repeat('x', 420) from generate_series(1, ${dirtyMegabytes * 128}) n;
    create table documents (id int, body text) with (autovacuum_enabled = off);
    insert into documents select n, encode(substring(${noise} from (random() * 31e6)::int + 1 for 960), 'hex')
      from generate_series(1, ${documents}) n;`;
}

async function runLong(
  playground: Playground,
  host: string,
  argv: readonly string[],
  input = '',
): Promise<void> {
  const { status, stderr } = await playground.exec(host, argv, { input, timeoutMs: LONGEST_MS });
  if (status !== 0) throw new Error(`${host}: ${argv.join(' ')}: status ${status}: ${stderr.trim()}`);
}

const psql = (database: string): readonly string[] =>
  asPostgres('psql', '-Xq', '--set=ON_ERROR_STOP=1', database);

/** @returns the megabytes of all databases */
export async function fill(playground: Playground, primary: HostStatus, shape: Shape): Promise<number> {
  const pgbench = [`${playground.postgres.programs}/pgbench`, '-iq', '--init-steps=dtGvp'];
  const scale = `--scale=${Math.ceil(shape.gigabytes * 11)}`;
  await Promise.all([
    runLong(playground, primary.name, psql('postgres'), tenantsOf(shape)),
    runLong(playground, primary.name, psql('app'), rowsOf(shape)),
    runLong(playground, 'client01', [...pgbench, scale, '-h', primary.address, '-U', 'app', 'app']),
  ]);
  const size = 'select sum(pg_database_size(oid))::bigint / 1048576 from pg_database';
  return Number(await sql(playground, primary.name, size));
}

export function checkpointOn(playground: Playground, host: string): Promise<void> {
  return runLong(playground, host, psql('app'), 'checkpoint');
}

/** Begins with a checkpoint, so that each cluster has the same WAL to replay, whatever it has done before. */
export function makeDirty(playground: Playground, primary: string): Promise<void> {
  return runLong(playground, primary, psql('app'), `checkpoint; ${DIRTY}`);
}

/** Quick standbys may have all that was flushed. So the walsenders are frozen first, and one more commit stays behind. */
const DIVERGE = `\\o | xargs kill -STOP
  select pid from pg_stat_replication;
  \\o
  set synchronous_commit = local; insert into hot values (0, 0, '');`;

/** Whether this member has the commit that `killWhileWriting` leaves behind. */
export async function hasLastCommit(playground: Playground, host: string): Promise<boolean> {
  return (await shell(playground, host, `psql -XAt -c 'select id from hot where id = 0' app`)).trim() !== '';
}

/** Cuts the power in the middle of a large UPDATE, when the primary has WAL that its standbys lack. */
export async function killWhileWriting(playground: Playground, primary: string): Promise<void> {
  const writing = runLong(playground, primary, psql('app'), `${DIRTY};`.repeat(1_000)).catch(() => undefined);
  await delay(400);
  await runLong(playground, primary, [...psql('app'), '-At'], DIVERGE);
  await playground.kill(primary);
  await writing;
}

/** Reads all accounts. @throws if they do not add up */
export async function booksOn(
  playground: Playground,
  host: string,
  socket = '/var/run/postgresql',
): Promise<string> {
  const books = (await shell(playground, host, `psql -XAt -h ${socket} -c '${BOOKS}' app`)).trim();
  if (!books.startsWith('t|')) throw new Error(`${host}: the balances at ${socket} do not add up: ${books}`);
  return books;
}

export async function requireSameBooks(playground: Playground): Promise<void> {
  const all = await Promise.all(
    (await playground.hosts('postgres')).map(({ name }) => booksOn(playground, name)),
  );
  if (new Set(all).size > 1) throw new Error(`the members have different balances: ${all.join(', ')}`);
}
