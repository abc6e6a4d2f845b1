import { optionText } from '../../config/describe.js';
import { declaration, flagNames, type Config } from '../../config/options.js';

/** An operation passes options on to its switchover as flags of the form `failover:NAME:VALUE`. */

const PREFIX = 'failover:';

const NOT_PASSED: readonly string[] = ['at', 'to', 'dry-run', 'json', 'for-upgrade'];

/** The options that say how a switchover behaves. The others say how this host reaches the cluster. */
const passed = flagNames.filter((name) => {
  const { commands, kind } = declaration(name);
  return (
    commands.includes('failover') &&
    // `supervise` has this option only for its web page.
    (!commands.includes('supervise') || name === 'health-check-timeout') &&
    !kind.list &&
    !NOT_PASSED.includes(name)
  );
});

/** @param given the options on the command line */
export function switchoverFlags(config: Partial<Config>, given: Iterable<string> = []): readonly string[] {
  // The checks run in another process, which has neither the environment nor the file of this command.
  const isPinned = config['health-check-timeout']?.adapts === false;
  const chosen = [...given, ...(isPinned ? ['health-check-timeout'] : [])];
  const names = passed.filter((name) => chosen.includes(name));
  return names.map((name) => `${PREFIX}${name}:${optionText(config, name)}`);
}

/** The arguments for `pgcm failover`. */
export function switchoverArguments(flags: readonly string[]): readonly string[] {
  return flags.flatMap((flag) => {
    const name = passed.find((one) => flag.startsWith(`${PREFIX}${one}:`));
    return name === undefined ? [] : [`--${name}=${flag.slice(PREFIX.length + name.length + 1)}`];
  });
}
