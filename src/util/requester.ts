import { hostname, userInfo } from 'node:os';
import { env, getuid } from 'node:process';
import { unlessThrown } from './outcomes.js';

/** Tells a child command for whom it runs. */
export const REQUESTER_VARIABLE = 'SWITCHOVER_REQUESTER';

/** Who has asked for this command, as USER@HOST. In a container, a user may have no name. */
export function requester(): string {
  const user = env['SUDO_USER'] || (unlessThrown(() => userInfo().username) ?? String(getuid?.()));
  return env[REQUESTER_VARIABLE] ?? `${user}@${hostname()}`;
}
