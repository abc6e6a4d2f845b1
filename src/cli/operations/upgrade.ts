import { PgcmError } from '../../domain/errors.js';
import { requestConfirmed } from '../confirm.js';
import type { Command, CommandContext } from '../context.js';
import { request, unlessRefused, withCluster, type Opened, type Wish } from './request.js';
import { localTime } from '../../util/text/times.js';
import { switchoverOptionsOf } from '../switchover/switchover-flags.js';

export const run: Command<'upgrade'> = (context) => {
  const { to, finish, back } = context.config;
  if ([to !== '', finish, back].filter(Boolean).length !== 1)
    throw new PgcmError('usage', 'usage: pgcm upgrade --to VERSION | --finish | --back');
  if (to !== '' && !/^[1-9]\d$/.test(to))
    throw new PgcmError(
      'usage',
      `--to needs a major version of PostgreSQL, such as 17, and not ${JSON.stringify(to)}`,
    );
  return unlessRefused(
    context,
    withCluster(context, 'upgrade', (opened) => upgrade(context, opened)),
  );
};

function upgrade(context: CommandContext<'upgrade'>, opened: Opened): Promise<number> {
  const { config, flags: typed = [] } = context;
  const ending = (action: 'finish' | 'back'): Wish => ({
    kind: 'upgrade',
    summary: `upgrade --${action}`,
    action,
    upgrade: undefined,
    isForced: config.force,
    switchoverOptions: switchoverOptionsOf(config),
  });
  if (config.finish) return request(context, opened, ending('finish'));
  if (config.back) {
    const { upgraded } = opened.known.spec ?? {};
    if (upgraded === undefined || upgraded.isBack)
      throw new PgcmError('refused', 'there is no upgrade to go back from');
    const loss = `The cluster returns to PostgreSQL ${upgraded.from}. All databases lose every commit since the upgrade at ${localTime(new Date(upgraded.at))}.
The present data is kept until you run: pgcm upgrade --finish`;
    return requestConfirmed(context, opened, ending('back'), loss);
  }
  return request(context, opened, {
    kind: 'upgrade',
    summary: `upgrade to ${config.to}`,
    at: config.at,
    action: 'upgrade',
    // Here, --force overrides only the checks of the pause.
    isForced: false,
    switchoverOptions: switchoverOptionsOf(config, typed),
    upgrade: { version: Number(config.to), limit: config['max-pause'], predicted: 0 },
  });
}
