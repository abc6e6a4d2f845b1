import { stdin } from 'node:process';
import { createInterface } from 'node:readline';
import { PgcmError } from '../domain/errors.js';
import { request, type Context, type Opened, type Wish } from './operations/request.js';

/** Requests an operation that loses data. A dry run comes first, so that nobody confirms what cannot work. */
export async function requestConfirmed(
  context: Context & { readonly config: { readonly yes: boolean } },
  opened: Opened,
  wish: Wish,
  loss: string,
): Promise<number> {
  const { config, flags, stderr, signal } = context;
  (config.json ? stderr : context.stdout).write(`${loss}\n`);
  // In a configuration file, this option would confirm every future loss.
  if (config['dry-run'] || (config.yes && flags?.has('yes') === true)) return request(context, opened, wish);
  const status = await request({ ...context, config: { ...config, 'dry-run': true } }, opened, wish, 'Plan');
  if (status !== 0) return status;
  if (!stdin.isTTY)
    throw new PgcmError(
      'refused',
      'nothing is changed, because there is no terminal to confirm in. Add --yes',
    );
  const terminal = createInterface({ input: stdin, terminal: false, signal });
  stderr.write('Type "yes" to go on: ');
  // Unlike `question`, this also ends at Ctrl-D.
  const typed = await terminal[Symbol.asyncIterator]()
    .next()
    .finally(() => terminal.close());
  if (typed.done === true || typed.value.trim() !== 'yes')
    throw new PgcmError('refused', 'nothing is changed');
  return request(context, opened, wish);
}
