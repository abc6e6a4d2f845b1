import type { CommandContext } from '../context.js';
import { request, withCluster } from '../operations/request.js';
import { switchoverFlags } from './switchover-flags.js';

/** `pgcm failover --at TIME`. */
export function scheduleSwitchover(context: CommandContext<'failover'>): Promise<number> {
  const { config, flags } = context;
  const members = config.to === '' ? [] : [config.to];
  const summary = ['failover', ...members.map((name) => `--to ${name}`)].join(' ');
  const wish = { kind: 'switchover', summary, members, flags: switchoverFlags(config, flags), at: config.at };
  return withCluster(context, 'schedule', (opened) => request(context, opened, wish));
}
