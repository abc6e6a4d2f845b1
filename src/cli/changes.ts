import type { Config } from '../config/options.js';
import type { CommandName } from '../config/options/commands.js';

interface Call {
  readonly config: Config;
  readonly words: readonly string[];
  readonly flags: ReadonlySet<string>;
}

/** @returns the arguments for the history, or false if this call changes nothing */
type Change = (call: Call) => readonly string[] | false;

const action =
  (...changing: readonly string[]): Change =>
  ({ words: [first = ''] }) =>
    changing.includes(first) && [first];

/**
 * The commands that change the cluster without an operation, which would write its own history. Application hosts can
 * read the history, so it gets no URL, file or role.
 */
const changes: Partial<Record<CommandName, Change>> = {
  maintenance: ({ config: { 'maintenance-mode': mode }, words }) =>
    mode !== 'show' && words.length === 0 && [mode],
  cancel: ({ words }) => words,
  notify: action('setup', 'off'),
  certificates: action('names', 'clients', 'replace-ca'),
  vip: ({ config: { remove, 'vip-address': address } }) =>
    remove ? ['--remove'] : address !== '' && [address],
  roles: ({ words }) => words.length > 1 && words.slice(0, 1),
  listen: ({ words }) => words.length > 0 && words,
  remove: ({ config }) => [config.node],
  adopt: ({ config }) => [config.node],
  restore: ({ flags, config }) =>
    flags.has('database') && !flags.has('list-drops') && ['--database', config.database, '--to', config.to],
  rejoin: () => [],
  'repair-etcd': () => [],
};

/** What the history says about a command that has succeeded. Undefined if it has no entry to add. */
export function changeBy(command: CommandName, call: Call): string | undefined {
  // `pgcm maintenance on` ignores this option unless it is a flag.
  const isDryRun = call.config['dry-run'] && (command !== 'maintenance' || call.flags.has('dry-run'));
  const words = !isDryRun && changes[command]?.(call);
  return words ? [command, ...words].join(' ').trim() : undefined;
}
