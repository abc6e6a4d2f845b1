import type { Command } from '../context.js';
import { request, withCluster } from './request.js';
import { unforcedOptionsOf } from '../switchover/switchover-flags.js';

export const run: Command<'restart'> = (context) => {
  const { config, words: members = [], flags: typed = [] } = context;
  const summary = ['restart', ...members, ...(config.pending ? ['--pending'] : [])].join(' ');
  return withCluster(context, 'restart', (opened) =>
    request(context, opened, {
      kind: 'restart',
      summary,
      members,
      at: config.at,
      isOnlyPending: config.pending,
      includesServices: config.pending,
      proposal: undefined,
      restartsFor: 'none',
      isForced: config.force,
      switchoverOptions: unforcedOptionsOf(config, typed),
    }),
  );
};
