/** `npm run demo -- --pacemaker`: shows a switchover under load and checks the result. */
import type { Playground } from '../../playground/client.js';
import { chart, type Mark } from './chart.js';
import { onMachineClock } from '../common/clock.js';
import { serverBehindPgbouncer, timelineOf } from '../cluster/cluster.js';
import { runFailover, stepOf, type FailoverRun } from '../cluster/failover-command.js';
import { distinctFailures, figuresOf, isApp, isNode, type Match } from '../common/figures.js';
import { longestWait } from '../common/measure.js';
import { clientsOf, switchUnderLoad, type SwitchResult } from '../switchover/switch.js';
import { oneTable } from '../load/under-load.js';

export interface DemoOptions {
  readonly clients: number;
  readonly appClients: number;
  /** Prints a line prefixed with the elapsed time in seconds. */
  readonly tell: (line: string) => void;
  /** Prints a line as it is. */
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

const leadMs = 3_000;
/** The chart covers the run of `pgcm failover`, plus this margin on each side. */
const marginMs = 700;

/** Runs the demo. Returns the problems that it found, or an empty list if the demo succeeded. */
export async function demonstrate(playground: Playground, options: DemoOptions): Promise<string[]> {
  const { tell, print, signal } = options;
  await showDryRun(playground, options);
  tell(
    `now ${options.clients} clients write through PgBouncer on the Postgres nodes, and ${options.appClients} clients ` +
      `write through PgBouncer on the application host. Each client tries to make ${oneTable.rate} inserts per second. ` +
      'A client never retries a failed insert.',
  );
  const result = await switchUnderLoad(playground, {
    spread: [
      { kinds: ['postgres'], clients: options.clients },
      { kinds: ['app'], clients: options.appClients },
    ],
    leadMs,
    format: 'logfmt',
    onLog: print,
    signal,
  });
  const { command } = result;
  tell(`pgcm failover on ${command.node} exited with status ${command.status}`);
  show(result, print);
  return judge(playground, result);
}

async function showDryRun(playground: Playground, { tell, print, signal }: DemoOptions): Promise<void> {
  tell('pgcm failover --dry-run shows what a failover would do. It changes nothing.');
  const dryRun = await runFailover(playground, 'client01', {
    ...{ format: 'logfmt', flags: ['--dry-run'], onLog: print, signal },
  });
  tell(`pgcm failover --dry-run exited with status ${dryRun.status}`);
}

function show(result: SwitchResult, print: (line: string) => void): void {
  const { command, window } = result;
  print('');
  print('What the clients saw            errors    lost   longest wait   longest time without a write');
  print(row('  through the Postgres nodes', result, isNode));
  print(row('  through the application host', result, isApp));
  for (const line of distinctFailures(result)) print(`    ${line}`);
  print('');
  print('Acknowledged writes per 100 ms');
  const series = [
    { title: '     Postgres nodes', times: timesOf(result, isNode) },
    { title: '     application host', times: timesOf(result, isApp) },
  ];
  const shown = {
    from: Math.max(window.from, command.started - marginMs),
    to: Math.min(window.to, command.ended + marginMs),
  };
  for (const line of chart(series, shown, marksOf(command))) print(line);
  print('');
}

function row(title: string, result: SwitchResult, match: Match): string {
  const { errors, lost, stall } = figuresOf(result, match);
  const clients = clientsOf(result.targets, match);
  // The longest wait includes failed statements, because a client can wait a long time before it gets an error.
  const ended = [...result.acks, ...result.failures].filter(({ client }) => clients.includes(client));
  const cells = [
    String(errors),
    String(lost),
    `${Math.round(longestWait(ended))} ms`,
    `${Math.round(stall)} ms`,
  ];
  return `${title.padEnd(30)}${cells.map((cell, index) => cell.padStart([8, 8, 15, 20][index] ?? 0)).join('')}`;
}

function timesOf({ acks, targets }: SwitchResult, match: Match): number[] {
  const clients = new Set(clientsOf(targets, match));
  return acks.filter(({ client }) => clients.has(client)).map(({ done }) => done);
}

/** The labels beside the chart: the start of `pgcm failover`, its steps and its end. */
function marksOf({ lines, started, ended }: FailoverRun): Mark[] {
  const steps = lines
    .filter(({ event }) => event === 'step.start' || event === 'undo.start')
    .map((line) => ({ at: onMachineClock(line.ts), text: stepOf(line) ?? '' }));
  return [{ at: started, text: 'pgcm failover starts' }, ...steps, { at: ended, text: 'pgcm failover ends' }];
}

async function judge(playground: Playground, result: SwitchResult): Promise<string[]> {
  const { before, command, primaries } = result;
  const problems: string[] = [];
  if (command.status !== 0) problems.push(`pgcm failover exited with status ${command.status}`);
  const { sync } = before;
  if (primaries.length !== 1 || primaries[0] !== sync.name) {
    const found = primaries.length === 0 ? 'none' : primaries.join(', ');
    problems.push(
      `${sync.name} should be the only node that accepts writes. Nodes that accept writes: ${found}`,
    );
  } else {
    const timeline = await timelineOf(playground, sync.name);
    if (timeline <= before.timeline) {
      problems.push(
        `${sync.name} is still on timeline ${timeline}, but a promotion must start a new timeline`,
      );
    }
  }
  for (const host of (await playground.hosts()).filter(({ kind }) => kind !== 'client')) {
    const address = await serverBehindPgbouncer(playground, host);
    if (address !== sync.address) {
      const expected = `${sync.name} (${sync.address})`;
      problems.push(
        `PgBouncer on ${host.name} should connect to ${expected}. A query for the server address returned: ${address}`,
      );
    }
  }
  const { errors, lost } = figuresOf(result, isNode);
  const through = 'through PgBouncer on the Postgres nodes';
  if (errors > 0) problems.push(`${errors} statements or connections failed (${through})`);
  if (lost > 0) problems.push(`${lost} acknowledged writes are lost (sent ${through})`);
  return problems;
}
