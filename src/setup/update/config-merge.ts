import { withText } from '../../config/toml-text.js';
import type { OptionValues } from '../option-values.js';
import { toToml } from '../programs/configuration.js';

/**
 * Adds options to the text of a configuration file, and changes nothing else. They go above the first option, because
 * only that place is certain to be outside of tables such as [[output]], and of values with several lines.
 * The saved output of `pgcm show-config` also has lines for options that are not set. Such a line is removed, because
 * TOML allows each key only once.
 */
export function withOptions(config: string, settings: OptionValues): string {
  const newline = config.includes('\r\n') ? '\r\n' : '\n';
  const rest = Object.keys(settings).reduce((text, option) => withText(text, option, undefined), config);
  const [header = ''] = /^\uFEFF?(?:#.*\r?\n)*/.exec(rest) ?? [];
  return header + toToml(settings, '').replaceAll('\n', newline) + rest.slice(header.length);
}
