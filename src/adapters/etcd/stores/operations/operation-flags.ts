import { switchoverOptionNames } from '../../../../domain/operations/requests.js';
import type { RestartConsent, SwitchoverOverrides } from '../../../../domain/operations/requests.js';
import type { Milliseconds } from '../../../../domain/time.js';

/** How one value of an operation is stored in its list `flags`. */
export interface FlagFormat<T> {
  /**
   * Removes the flags that it understands from the set.
   * @returns undefined if a required flag is missing
   */
  take(flags: Set<string>): T | undefined;
  write(value: T): readonly string[];
}

export const booleanFlag = (name: string): FlagFormat<boolean> => ({
  take: (flags) => flags.delete(name),
  write: (isOn) => (isOn ? [name] : []),
});

/** @param implied the action that has no flag */
export const actionFlag = <const T extends string>(actions: readonly T[], implied?: T): FlagFormat<T> => ({
  take: (flags) => actions.find((action) => flags.delete(action)) ?? implied,
  write: (action) => (action === implied ? [] : [action]),
});

/** Takes the flags of the form `NAME:VALUE` that have a valid value, and returns these values. */
function takeValues(flags: Set<string>, name: string, valid: RegExp = /^/): readonly string[] {
  const prefix = `${name}:`;
  const values = [...flags]
    .filter((flag) => flag.startsWith(prefix))
    .map((flag) => flag.slice(prefix.length))
    .filter((value) => valid.test(value));
  for (const value of values) flags.delete(prefix + value);
  return values;
}

export const memberFlag = (name: string): FlagFormat<string> => ({
  take: (flags) => takeValues(flags, name)[0] ?? '',
  write: (member) => (member === '' ? [] : [`${name}:${member}`]),
});

export const durationFlag = (name: string): FlagFormat<Milliseconds> => ({
  take: (flags) => Number(takeValues(flags, name, /^\d+(\.\d+)?$/)[0] ?? 0),
  write: (span) => (span === 0 ? [] : [`${name}:${span}`]),
});

/** `restart`, and `for:SETTING` for each setting. `for:` alone stands for any setting. */
export const restartFlags: FlagFormat<RestartConsent> = {
  take(flags) {
    if (!flags.delete('restart')) return 'none';
    const settings = takeValues(flags, 'for');
    return settings.includes('') ? 'any' : settings;
  },
  write(consent) {
    if (consent === 'none') return [];
    if (consent === 'any') return ['restart', 'for:'];
    return ['restart', ...consent.map((setting) => `for:${setting}`)];
  },
};

/** `failover:OPTION:VALUE` for each option. */
export const switchoverFlags: FlagFormat<SwitchoverOverrides> = {
  take: (flags) =>
    Object.fromEntries(
      switchoverOptionNames.flatMap((name) =>
        takeValues(flags, `failover:${name}`).map((value) => [name, value]),
      ),
    ),
  write: (options) => Object.entries(options).map(([name, value]) => `failover:${name}:${value}`),
};
