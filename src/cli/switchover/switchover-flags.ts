import { optionText } from '../../config/describe.js';
import type { Config } from '../../config/options.js';
import { switchoverOptionNames, type SwitchoverOverrides } from '../../domain/operations/requests.js';

/**
 * The options that an operation passes on to its switchover.
 * @param given the options on the command line
 */
export function switchoverOptionsOf(
  config: Partial<Config>,
  given: Iterable<string> = [],
): SwitchoverOverrides {
  // The checks run in another process, which has neither the environment nor the file of this command.
  const isPinned = config['health-check-timeout']?.adapts === false;
  const chosen = [...given, ...(isPinned ? ['health-check-timeout'] : [])];
  const names = switchoverOptionNames.filter((name) => chosen.includes(name));
  return Object.fromEntries(names.map((name) => [name, optionText(config, name)]));
}

/** For a command that has a --force of its own, which must not override the checks of the switchover. */
export function unforcedOptionsOf(
  config: Partial<Config>,
  given: Iterable<string> = [],
): SwitchoverOverrides {
  return switchoverOptionsOf(
    config,
    [...given].filter((name) => name !== 'force'),
  );
}

/** The arguments for `pgcm failover`. */
export function switchoverArguments(options: SwitchoverOverrides): readonly string[] {
  return Object.entries(options).map(([name, value]) => `--${name}=${value}`);
}
