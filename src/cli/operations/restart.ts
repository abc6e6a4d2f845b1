import type { Command } from '../context.js';
import { flagsOf, request, withCluster } from './request.js';
import { switchoverFlags } from '../switchover/switchover-flags.js';

export const run: Command<'restart'> = (context) => {
  const { config, words: members = [], flags: typed = [] } = context;
  const passed = switchoverFlags(
    config,
    [...typed].filter((name) => name !== 'force'),
  );
  const flags = [...flagsOf(config, 'pending', 'force'), ...(config.pending ? ['hosts'] : []), ...passed];
  const summary = ['restart', ...members, ...(config.pending ? ['--pending'] : [])].join(' ');
  return withCluster(context, 'restart', (opened) =>
    request(context, opened, { kind: 'restart', summary, members, flags, at: config.at }),
  );
};
