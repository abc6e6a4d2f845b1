/** The data of `bench size`. Its pages are only a tenth full, so that gigabytes cost little CPU time. */
import type { Playground } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';
import { shell } from '../backup/backups.js';
import { sql } from '../cluster/cluster.js';
import { LONGEST_MS } from './size-steps.js';

const SCALE_PER_GIGABYTE = 8;

/** Each transaction of pgbench adds the same amount to an account, to a branch and to the history. */
const BOOKS = `select accounts = history and branches = history and number = expected, history, transactions
  from (select sum(abalance), count(*) from pgbench_accounts) a (accounts, number),
       (select sum(bbalance), 100000 * count(*) from pgbench_branches) b (branches, expected),
       (select sum(delta), count(*) from pgbench_history) h (history, transactions)`;

/** Replaces pgbench's tables. @returns the megabytes of the database */
export async function fill(playground: Playground, primary: HostStatus, gigabytes: number): Promise<number> {
  const size = ['--fillfactor=10', `--scale=${Math.ceil(gigabytes * SCALE_PER_GIGABYTE)}`];
  const argv = [
    `${playground.postgres.programs}/pgbench`,
    '-iq',
    ...size,
    '-h',
    primary.address,
    '-U',
    'app',
    'app',
  ];
  const { status, stderr } = await playground.exec('client01', argv, { timeoutMs: LONGEST_MS });
  if (status !== 0) throw new Error(`pgbench -i: status ${status}: ${stderr.trim()}`);
  return Number(await sql(playground, primary.name, "select pg_database_size('app') / 1048576"));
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
