import type { CommandContext } from '../context.js';
import { request, withCluster, type Wish } from '../operations/request.js';
import { describeFinding } from '../../domain/checks/finding.js';
import { isRefusedLoss } from '../../domain/checks/losses.js';
import { parseStart } from '../operations/time.js';
import { planSwitchover } from './switchover-child.js';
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
  parseStart(config.at, new Date());
  return withCluster(context, 'schedule', async (opened) => {
    // The switchover checks again, but by then nobody may be there to accept a loss.
    const plan = config['accept-loss'] ? undefined : await planSwitchover(config.to, wish.switchoverOptions);
    const losses = plan?.refusals.filter(isRefusedLoss) ?? [];
    return request(context, opened, wish, undefined, losses.map(describeFinding).join('; ') || undefined);
  });
}
