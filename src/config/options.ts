import { apiOptions } from './options/api.js';
import { clusterOptions } from './options/cluster.js';
import { databaseOptions } from './options/database.js';
import { inspectOptions } from './options/inspect.js';
import { etcdOptions } from './options/etcd.js';
import { generalOptions } from './options/general.js';
import { getBackOptions } from './options/get-back.js';
import { managerOptions } from './options/manager.js';
import { operationOptions } from './options/operation.js';
import { pgbouncerOptions } from './options/pgbouncer.js';
import { postgresOptions } from './options/postgres.js';
import { proxyOptions } from './options/proxy.js';
import { reportOptions } from './options/report.js';
import { switchoverOptions } from './options/switchover.js';
import type { CommandName } from './options/commands.js';
import { option, type Option } from './options/declare.js';
import { outputBlocks } from './output-blocks.js';
import type { OptionLimit } from '../domain/time.js';

/** All options of all commands, in the order of help texts and documentation. */
export const options = {
  ...generalOptions,
  ...etcdOptions,
  ...pgbouncerOptions,
  ...apiOptions,
  ...managerOptions,
  ...postgresOptions,
  ...clusterOptions,
  ...proxyOptions,
  ...switchoverOptions,
  ...operationOptions,
  ...reportOptions,
  ...databaseOptions,
  ...inspectOptions,
  ...getBackOptions,

  // This must be the last option, because show-config prints the options in this order, as TOML. In TOML, any option
  // after an [[output]] header would become part of that [[output]] block.
  output: option({
    kind: outputBlocks(),
    default: [],
    commands: ['proxy'],
    onlyInFile: true,
    explain:
      'Configuration files of other programs that also need the address of the primary, for example ' +
      'HAProxy. pgcm generates one file from a template for each [[output]] block in the TOML file. A ' +
      'block can also name commands that check the file and reload the program. See docs/outputs.md for ' +
      'details.',
  }),
} as const;

export type OptionName = keyof typeof options;

type ValueOf<O> = O extends Option<infer T> ? T : never;
type CommandsOf<O> = O extends { readonly commands: readonly (infer C)[] } ? C : never;

/** The values of all options. Durations are in milliseconds. An empty string means "not set". */
export type PlainConfig = { readonly [K in OptionName]: ValueOf<(typeof options)[K]> };

type AsLimit<T> = T extends number ? OptionLimit : T;

/** The options as a command gets them. The duration of each option whose name ends in `-timeout` is a limit. */
export type Config = {
  readonly [K in OptionName]: K extends `${string}-timeout` ? AsLimit<PlainConfig[K]> : PlainConfig[K];
};

/** The options that the command `C` may read: those whose `commands` field contains `C`. */
export type ConfigOf<C extends CommandName> = Pick<
  Config,
  { [K in OptionName]: C extends CommandsOf<(typeof options)[K]> ? K : never }[OptionName]
>;

export const optionNames = Object.keys(options) as readonly OptionName[];

/** The options that have a flag and an environment variable. */
export const flagNames = optionNames.filter((name) => declaration(name).onlyInFile !== true);

/** Returns the declaration of an option, with the general type `Option<unknown>`. */
export function declaration(name: OptionName): Option<unknown> {
  return options[name];
}

export function isOptionName(name: string): name is OptionName {
  return Object.hasOwn(options, name);
}

/** Returns the environment variable of an option, for example `PGCM_PAUSE_TIMEOUT` for `pause-timeout`. */
export function variableName(name: OptionName): string {
  return `PGCM_${name.toUpperCase().replaceAll('-', '_')}`;
}
