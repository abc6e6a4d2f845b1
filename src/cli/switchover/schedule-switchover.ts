import type { CommandContext } from '../context.js';
import { request, withCluster, type Wish } from '../operations/request.js';
import { switchoverOptionsOf } from './switchover-flags.js';

/** `pgcm failover --at TIME`. */
export function scheduleSwitchover(context: CommandContext<'failover'>): Promise<number> {
  const { config, flags } = context;
  const members = config.to === '' ? [] : [config.to];
  const summary = ['failover', ...members.map((name) => `--to ${name}`)].join(' ');
  const wish: Wish = {
    kind: 'switchover',
    summary,
    members,
    isForced: false,
    switchoverOptions: switchoverOptionsOf(config, flags),
    at: config.at,
  };
  return withCluster(context, 'schedule', (opened) => request(context, opened, wish));
}
