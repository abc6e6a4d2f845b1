import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { options } from '../config/options.js';
import type { CommandName } from '../config/options/commands.js';
import { places } from '../setup/places.js';
import { statePath } from '../util/files/state-paths.js';

/** These need no cluster, deal with a follower themselves, or are run by systemd. */
const UNCONCERNED: readonly CommandName[] = [
  ...(['init', 'create', 'join', 'leave', 'follow', 'status', 'report', 'cluster-config'] as const),
  ...([
    'supervise',
    'proxy',
    'upkeep',
    'join-service',
    'hand-over',
    'hand-over-port',
    'stop-postgres',
  ] as const),
];

/** Explains why a command will find no cluster. Its configuration may still lead to one. */
export function followerNote(
  command: CommandName | undefined,
  flags: Pick<ReadonlySet<string>, 'has'>,
  stateDirectory: string = places.state,
): string | undefined {
  if (command === undefined || UNCONCERNED.includes(command)) return undefined;
  if (flags.has('from-backup') || flags.has('etcd-endpoints')) return undefined;
  const record = join(statePath(stateDirectory, 'follower'), 'record.json');
  if (!existsSync(places.follower) && !existsSync(record)) return undefined;
  return `this host is a follower, and belongs to no cluster. Run "pgcm ${command}" on a host of its source. To see the follower, run: pgcm status`;
}

/** With their exit statuses for a refusal. */
const WRITING: Partial<Record<CommandName, number>> = { failover: 3, maintenance: 1, remove: 1 };

/**
 * At the default address, a follower has only the idle etcd of Debian. A takeover cannot replace that once it has keys.
 * @returns an exit status if this command must not run there
 */
export function refusalOnFollower(command: CommandName, endpoints: readonly string[]): number | undefined {
  return endpoints.join() === options['etcd-endpoints'].default.join() ? WRITING[command] : undefined;
}
