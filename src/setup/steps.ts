import { describeError, hasCode, PgcmError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { formatDuration, formatSeconds } from '../domain/spans.js';
import { until } from '../util/time/until.js';
import { Stalled, whileAdvancing, type Advancing } from '../util/time/advancing.js';

/** One step of an installation. It is safe to repeat a step: it skips work that is already done. */
export interface Step {
  /** What the step does, for example `start etcd`. */
  readonly what: string;
  /** @param report a callback that shows a progress message to the user */
  run(report: (progress: string) => void): Promise<void>;
}

export interface Screen {
  write(text: string): void;
  /** `write` escapes control characters, so only this can erase a line. */
  readonly terminal?: { control(text: string): void } | undefined;
}

/** Runs the steps one after the other. After a failure, the administrator can run all steps again. */
export async function runSteps(steps: readonly Step[], screen: Screen): Promise<void> {
  const rewrite = (line: string): void => {
    if (screen.terminal === undefined) return;
    screen.terminal.control('\r\x1b[K');
    screen.write(line);
  };
  for (const [index, step] of steps.entries()) {
    const title = `  ${index + 1}/${steps.length}  ${step.what}`;
    screen.write(title);
    const started = monotonic();
    let shown = '';
    const report = (progress: string): void => {
      rewrite(`${title}: ${progress}`);
      // If the output is not a terminal, each progress message is printed on a new line. To keep the output short, skip
      // messages in which only the numbers have changed.
      const kind = progress.replace(/\d+/g, '');
      if (screen.terminal === undefined && kind !== shown) screen.write(`\n       ${progress}`);
      shown = kind;
    };
    try {
      await step.run(report);
    } catch (error) {
      screen.write(': failed\n');
      throw error;
    }
    rewrite(title);
    screen.write(`: done (${formatSeconds(monotonic() - started)})\n`);
  }
}

const POLL_INTERVAL: Milliseconds = 200;

/**
 * Polls `check` until it returns true.
 * @param limit a time, or how to watch the work that `check` waits for
 * @param advice what the administrator should do after a timeout; appended to the error message
 * @throws PgcmError with the code `timed-out` after `limit`. If the last check threw, the message includes its error.
 */
export async function insist(
  what: string,
  limit: Milliseconds | Omit<Advancing, 'what'>,
  check: () => Promise<boolean>,
  advice: string,
  signal: AbortSignal,
): Promise<void> {
  let problem = '';
  const holds = async (): Promise<boolean> => {
    try {
      const result = await check();
      problem = '';
      return result;
    } catch (error) {
      if (!(error instanceof PgcmError) || hasCode(error, 'refused')) throw error;
      problem = `: ${describeError(error)}`;
      return false;
    }
  };
  if (typeof limit === 'object') {
    await whileAdvancing({ what, ...limit }, signal, (on) =>
      until(holds, { what, every: POLL_INTERVAL }, on),
    ).catch((error: unknown) => {
      throw error instanceof Stalled
        ? new PgcmError('timed-out', `${error.message}${problem}. ${advice}`)
        : error;
    });
    return;
  }
  if (await until(holds, { what, every: POLL_INTERVAL, limit }, signal)) return;
  throw new PgcmError(
    'timed-out',
    `${what}: pgcm gave up after ${formatDuration(limit)}${problem}. ${advice}`,
  );
}
