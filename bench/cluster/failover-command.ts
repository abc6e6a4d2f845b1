import type { Playground } from '../../playground/client.js';
import { onLine } from '../../playground/lines.js';
import { withTimeout } from '../../src/util/time/deadline.js';
import { machineClock } from '../common/clock.js';
import { patient } from './patience.js';

/** The result of one run of `pgcm failover`. `started` and `ended` come from machineClock(). */
export interface FailoverRun {
  readonly node: string;
  readonly status: number;
  readonly started: number;
  readonly ended: number;
  readonly lines: readonly LogLine[];
}

/** A line of pgcm's log, in JSON or logfmt format. */
export interface LogLine {
  readonly text: string;
  /** Milliseconds since 1970. */
  readonly ts: number;
  readonly event: string;
  readonly fields: Readonly<Record<string, unknown>>;
}

export interface FailoverOptions {
  readonly format: 'json' | 'logfmt';
  /** More flags for `pgcm failover`. */
  readonly flags?: readonly string[];
  readonly onLog?: (line: string) => void;
  readonly signal: AbortSignal;
}

const deadlineMs = 180_000;
/** How long an interrupted `pgcm failover` may take to undo its steps. */
const rollBackMs = 5_000;

/**
 * Runs `pgcm failover` and waits until it exits. If the switchover fails, the result has a non-zero `status`.
 * @throws only if the command cannot be started, is aborted, or takes too long
 */
export async function runFailover(
  playground: Playground,
  node: string,
  { format, flags = [], ...options }: FailoverOptions,
): Promise<FailoverRun> {
  const common = ['--config-file', '/etc/pgcm/config.toml', '--log-format', format];
  const argv = ['pgcm', 'failover', ...common, ...flags];
  const started = machineClock();
  const child = await playground.spawn(node, argv, { stdio: ['ignore', 'pipe', 'pipe'] });
  const texts: string[] = [];
  for (const stream of [child.stdout, child.stderr]) {
    if (stream === null) continue;
    onLine(stream, (line) => {
      texts.push(line);
      options.onLog?.(line);
    });
  }
  const stop = withTimeout(options.signal, patient(playground, deadlineMs));
  // Interrupt the command as an operator would, so that it rolls back.
  let forced: NodeJS.Timeout | undefined;
  const interrupt = (): void => {
    child.kill('SIGINT');
    forced = setTimeout(() => child.kill('SIGKILL'), rollBackMs);
  };
  stop.addEventListener('abort', interrupt, { once: true });
  try {
    const status = await new Promise<number>((resolve, reject) => {
      child.once('error', reject);
      child.once('close', (code) => resolve(code ?? -1));
    });
    const ended = machineClock();
    stop.throwIfAborted();
    return { node, status, started, ended, lines: texts.flatMap((text) => readLogLine(text) ?? []) };
  } finally {
    stop.removeEventListener('abort', interrupt);
    clearTimeout(forced);
  }
}

/** @returns undefined if the text is not a line of pgcm's log */
export function readLogLine(text: string): LogLine | undefined {
  const fields = text.startsWith('{') ? jsonFields(text) : logfmtFields(text);
  const ts = Date.parse(String(fields['ts']));
  if (Number.isNaN(ts) || typeof fields['event'] !== 'string') return undefined;
  return { text, ts, event: fields['event'], fields };
}

/** The name of the switchover step in this line. */
export function stepOf({ fields }: Pick<LogLine, 'fields'>): string | undefined {
  const { step } = fields;
  return typeof step === 'string' ? step : undefined;
}

function jsonFields(text: string): Readonly<Record<string, unknown>> {
  try {
    return JSON.parse(text) as Record<string, unknown>;
  } catch {
    return {};
  }
}

function logfmtFields(text: string): Readonly<Record<string, unknown>> {
  const pairs = [...text.matchAll(/([\w.]+)=("(?:[^"\\]|\\.)*"|\S+)/g)];
  return Object.fromEntries(pairs.map(([, key = '', value = '']) => [key, value.replace(/^"|"$/g, '')]));
}
