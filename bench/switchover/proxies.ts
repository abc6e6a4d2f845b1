/** Runs additional instances of `pgcm proxy` on the client host, each with a simulated PgBouncer. */
import type { Playground } from '../../playground/client.js';
import { InsideProgram } from '../load/inside-program.js';
import type { ProxiesConfig, ProxiesRecord } from '../load/records.js';

export interface ProxiesOptions {
  readonly count: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

/** The simulated proxies are divided among this many processes, because a Node process uses only one CPU core. */
const processes = 2;
/** The proxies exit on their own after this time, even if the benchmark was killed. */
const longestSeconds = 3_600;
const endTimeoutMs = 30_000;
/** Enlarges the young generation of the V8 heap, so that garbage collection does not distort the results. */
const flags = ['--max-semi-space-size=64'];

/**
 * Starts `count` simulated proxies, waits until all of them use the published address of the primary, and runs `work`.
 */
export async function withProxies<T>(
  playground: Playground,
  { count, print, signal }: ProxiesOptions,
  work: () => Promise<T>,
): Promise<T> {
  print(`starting ${count} simulated proxies in ${processes} processes`);
  const programs: InsideProgram<ProxiesRecord>[] = [];
  try {
    for (const config of await configsOf(playground, count)) {
      programs.push(await InsideProgram.start<ProxiesRecord>(playground, 'proxies-main', config, { flags }));
    }
    await Promise.all(programs.map((program) => program.reached('started', signal)));
    print(`all ${count} simulated proxies are registered and use the primary`);
    const result = await work();
    await Promise.all(programs.map((program) => program.stop(endTimeoutMs)));
    for (const line of complaintsIn(programs.flatMap(({ records }) => records))) print(`  ${line}`);
    return result;
  } finally {
    for (const program of programs) program.kill();
  }
}

async function configsOf(playground: Playground, count: number): Promise<ProxiesConfig[]> {
  const nodes = await playground.hosts('postgres');
  const endpoints = nodes.map(({ address }) => `http://${address}:2379`);
  return Array.from({ length: processes }, (_, index) => ({
    first: Math.floor((count * index) / processes),
    end: Math.floor((count * (index + 1)) / processes),
    endpoints,
    masterKey: '/master',
    seconds: longestSeconds,
  }));
}

const maxComplaints = 10;

/**
 * Returns the problems that the proxies reported most often. Identical messages from different proxies are merged into
 * one line with a count.
 */
export function complaintsIn(records: readonly ProxiesRecord[]): string[] {
  const counts = new Map<string, number>();
  for (const record of records) {
    if (record.kind !== 'complaint') continue;
    const text = record.text.replaceAll(record.proxy, 'PROXY').replace(/"ts":"[^"]*",/, '');
    counts.set(text, (counts.get(text) ?? 0) + 1);
  }
  const sorted = [...counts].sort(([, one], [, other]) => other - one);
  return sorted.slice(0, maxComplaints).map(([text, count]) => `${count} x ${text}`);
}
