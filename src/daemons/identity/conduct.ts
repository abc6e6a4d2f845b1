import type { CommandName } from '../../config/options/commands.js';

/**
 * What a command does on a machine that has the files of a member, but not its address.
 * - `waits` until the machine has the address.
 * - `refuses`.
 * - `moves`: an administrator needs it after a change of the address. It refuses only while the member answers at the
 *   old one.
 */
export type TwinConduct = 'waits' | 'refuses' | 'moves';

const conducts: Readonly<Partial<Record<CommandName, TwinConduct>>> = {
  supervise: 'waits',
  proxy: 'waits',
  upkeep: 'waits',
  'join-service': 'waits',
  'hand-over': 'refuses',
  renew: 'refuses',
  vip: 'refuses',
  'move-back': 'refuses',
  'repair-etcd': 'moves',
  adopt: 'moves',
  recover: 'moves',
  leave: 'moves',
};

/** Undefined for a command that does not act in the name of this host. */
export function conductOf(command: CommandName, flags: ReadonlySet<string>): TwinConduct | undefined {
  return command === 'renew' && flags.has('force') ? 'moves' : conducts[command];
}
