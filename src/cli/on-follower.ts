import { existsSync } from 'node:fs';
import { join } from 'node:path';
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

/** Explains why a command will find no cluster. It still runs, because its configuration may lead to one. */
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
