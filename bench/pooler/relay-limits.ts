/** How many statements one relay can pass on, and how much memory it needs for many sessions. */
import type { Playground } from '../../playground/client.js';
import { configure, waitUntilHealthy } from '../cluster/cluster.js';
import { inTurn, runNumbers } from '../common/benchmark.js';
import { distinctFailures } from '../common/figures.js';
import { spread, type Spread } from '../common/measure.js';
import { waitsOf } from '../common/waits.js';
import { clientHost } from '../installed/equip.js';
import { switchUnderLoad } from '../switchover/switch.js';
import { measurePgbench, output, type Way } from './pgbench-run.js';

export interface Saturation {
  readonly tps: Spread;
  readonly relay_busy_percent: Spread;
  readonly saturates_at_tps: Spread;
}

export interface RelayMemory {
  readonly sessions: number;
  readonly idle_mb: number;
  readonly peak_mb: number;
  readonly client_wait_ms: number;
  readonly errors: number;
}

/** The relay has one thread. On a machine that cannot keep it busy, its CPU time for a statement gives its limit. */
export async function measureSaturation(
  playground: Playground,
  way: Way,
  primary: string,
  { runs, seconds }: { readonly runs: number; readonly seconds: number },
): Promise<Saturation> {
  const load = { flags: ['--protocol=prepared', '--file=-'], input: 'select 1;\n', clients: 32, seconds };
  const measured = await inTurn(runNumbers(runs), () => measurePgbench(playground, way, primary, load));
  return {
    tps: spread(measured.map(({ tps }) => tps)),
    relay_busy_percent: spread(measured.map(({ tps, relayCpu }) => (tps * relayCpu) / 1e4)),
    saturates_at_tps: spread(measured.map(({ relayCpu }) => 1e6 / relayCpu)),
  };
}

/** The peak includes a switchover, in which each session has two backends and its state in the relay. */
export async function measureMemory(
  playground: Playground,
  sessions: number,
  { print, signal }: { readonly print: (line: string) => void; readonly signal: AbortSignal },
): Promise<RelayMemory> {
  print(`raising the limits for ${sessions} sessions`);
  await configure(playground, { max_connections: String(sessions + 500) });
  await waitUntilHealthy(playground, signal);
  // Only one host gets that many, so the limits of all hosts need not fit together.
  await output(playground, 'pg01', ['pgcm', 'config', 'set', '--force', `host-sessions=${sessions + 20}`]);
  print(`connecting ${sessions} sessions, and moving the primary`);
  let idle = Number.NaN;
  const result = await switchUnderLoad(playground, {
    spread: [{ kinds: ['app'], clients: 1, idle: sessions - 1 }],
    beforeCommand: async () => void (idle = await megabytes(playground, 'VmRSS')),
    ...{ format: 'json', leadMs: 1_000, signal },
  });
  const { status, lines, started } = result.command;
  if (status !== 0)
    throw new Error(
      `pgcm failover exited with status ${status}:\n${lines
        .slice(-8)
        .map(({ text }) => text)
        .join('\n')}`,
    );
  for (const line of distinctFailures(result)) print(`  ${line}`);
  return {
    sessions,
    idle_mb: idle,
    peak_mb: await megabytes(playground, 'VmHWM'),
    client_wait_ms: Math.round(waitsOf(result, started).client_wait_ms),
    errors: result.failures.length,
  };
}

async function megabytes(playground: Playground, field: 'VmRSS' | 'VmHWM'): Promise<number> {
  const status = '/proc/$(systemctl show --value --property=MainPID pgcm-relay.service)/status';
  const kibibytes = await output(playground, clientHost, [
    'sh',
    '-c',
    `awk '/^${field}:/ { print $2 }' ${status}`,
  ]);
  return Math.round((Number(kibibytes) * 1_024) / 1e6);
}
