import type { OptionValues } from '../option-values.js';
import { toToml } from '../programs/configuration.js';

/**
 * Adds options to the text of a configuration file, and changes nothing else. They go above the first option, because
 * only that place is certain to be outside of tables such as [[output]], and of values with several lines.
 */
export function withOptions(config: string, settings: OptionValues): string {
  const newline = config.includes('\r\n') ? '\r\n' : '\n';
  const [header = ''] = /^\uFEFF?(?:#.*\r?\n)*/.exec(config) ?? [];
  return header + toToml(settings, '').replaceAll('\n', newline) + config.slice(header.length);
}
