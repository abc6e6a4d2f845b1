/** One run of pgbench on the application host, with the CPU time that it has cost each program. */
import type { Playground } from '../../playground/client.js';
import { clientHost } from '../installed/equip.js';
import { readPgbench, type PoolerRun } from './pooler-figures.js';

export interface Way {
  readonly way: PoolerRun['way'];
  readonly host: string;
  readonly port: number;
  readonly database: string;
  /** The unit of the PgBouncer. */
  readonly unit?: string;
}

export interface PgbenchLoad {
  readonly flags: readonly string[];
  readonly input?: string;
  readonly clients: number;
  readonly seconds: number;
}

export async function output(
  playground: Playground,
  host: string,
  argv: readonly string[],
  input = '',
): Promise<string> {
  const { status, stdout, stderr } = await playground.exec(host, argv, { input, timeoutMs: 600_000 });
  if (status === 0) return stdout + stderr;
  throw new Error(`${host}: '${argv.join(' ')}' exited with status ${status}:\n${stdout}${stderr}`);
}

export function pgbench(
  playground: Playground,
  way: Way,
  flags: readonly string[],
  input = '',
): Promise<string> {
  const login = [`--host=${way.host}`, `--port=${way.port}`, '--username=app', way.database];
  // The clients of the other benchmarks demand TLS, which an application on this host does not.
  return output(playground, 'client01', ['env', '-u', 'PGSSLMODE', 'pgbench', ...flags, ...login], input);
}

export async function measurePgbench(
  playground: Playground,
  way: Way,
  primary: string,
  { flags, input, clients, seconds }: PgbenchLoad,
): Promise<Omit<PoolerRun, 'workload' | 'round'>> {
  const cpuTimes = (): Promise<readonly [number, number, number]> =>
    Promise.all([
      cpuMicroseconds(playground, clientHost, way.unit),
      cpuMicroseconds(playground, clientHost, 'pgcm-relay.service'),
      cpuMicroseconds(playground, primary, 'system.slice'),
    ]);
  const before = await cpuTimes();
  const size = [`--client=${clients}`, `--time=${seconds + 1}`, '--progress=1'];
  const { transactions, tps } = readPgbench(
    await pgbench(playground, way, ['--no-vacuum', ...size, ...flags], input),
  );
  const after = await cpuTimes();
  const each = (index: 0 | 1 | 2): number => (after[index] - before[index]) / transactions;
  return { way: way.way, tps, cpu: each(0), relayCpu: each(1), primaryCpu: each(2) };
}

/** The CPU time that a unit of systemd has used since it started, or 0 if it does not run. */
async function cpuMicroseconds(
  playground: Playground,
  host: string,
  unit: string | undefined,
): Promise<number> {
  if (unit === undefined) return 0;
  const text = await output(playground, host, [
    'systemctl',
    'show',
    '--value',
    '--property=CPUUsageNSec',
    unit,
  ]);
  return /^\d+$/.test(text.trim()) ? Number(text) / 1_000 : 0;
}
