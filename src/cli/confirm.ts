import { stdin } from 'node:process';
import { createInterface } from 'node:readline';
import { PgcmError } from '../domain/errors.js';
import { request, type Context, type Opened, type Wish } from './operations/request.js';
import type { Milliseconds } from '../domain/time.js';
import { withTimeout } from '../util/time/deadline.js';

/** Requests an operation that loses data. A dry run comes first, so that nobody confirms what cannot work. */
export async function requestConfirmed(
  context: Context & { readonly config: { readonly yes: boolean } },
  opened: Opened,
  wish: Wish,
  loss: string,
): Promise<number> {
  const { config, flags, stderr } = context;
  (config.json ? stderr : context.stdout).write(`${loss}\n`);
  // In a configuration file, this option would confirm every future loss.
  if (config['dry-run'] || (config.yes && flags?.has('yes') === true)) return request(context, opened, wish);
  const status = await request({ ...context, config: { ...config, 'dry-run': true } }, opened, wish, 'Plan');
  if (status !== 0) return status;
  await requireYes(context);
  return request(context, opened, wish);
}

type Dialogue = Pick<Context, 'stderr' | 'signal'>;

/** @throws PgcmError `refused` */
export async function requireYes(context: Dialogue): Promise<void> {
  if ((await prompt('Type "yes" to go on: ', '--yes', context)) !== 'yes')
    throw new PgcmError('refused', 'nothing is changed');
}

/**
 * @param flag what gives the answer without a terminal
 * @throws PgcmError `refused` without a terminal
 */
export async function prompt(question: string, flag: string, context: Dialogue): Promise<string> {
  if (!stdin.isTTY)
    throw new PgcmError(
      'refused',
      `nothing is changed, because there is no terminal to confirm in. Add ${flag}`,
    );
  return (await answerTo(question, context)) ?? '';
}

/** Undefined at the end of the input, and after an abort. */
async function answerTo(question: string, { stderr, signal }: Dialogue): Promise<string | undefined> {
  const terminal = createInterface({ input: stdin, terminal: false, signal });
  stderr.write(question);
  // Unlike `question`, this also ends at Ctrl-D.
  const typed = await terminal[Symbol.asyncIterator]()
    .next()
    .finally(() => terminal.close());
  return typed.done === true ? undefined : typed.value.trim();
}

/** A script can have a terminal too, as under `ssh -t`. */
const ANSWER_LIMIT: Milliseconds = 30_000;

/** For a question that a script need not answer. @returns undefined if nobody does */
export async function askBriefly(
  question: string,
  { stderr, signal }: Dialogue,
): Promise<string | undefined> {
  if (!stderr.isTerminal || !stdin.isTTY) return undefined;
  const answer = await answerTo(`${question} within ${ANSWER_LIMIT / 1_000} s: `, {
    stderr,
    signal: withTimeout(signal, ANSWER_LIMIT),
  });
  signal.throwIfAborted();
  if (answer === undefined) stderr.write('\n');
  return answer;
}
