import { defaultText, usersText, wrap } from './describe.js';
import type { Loaded } from './load.js';
import { declaration, optionNames, type OptionName } from './options.js';
import { exampleBlock } from './output-blocks.js';
import type { Origin } from './sources.js';

const COMMENT_WIDTH = 98;

/**
 * Returns the configuration as a TOML file that pgcm can read. Each option has its effective value, and its description
 * as a comment. Some options are commented out:
 * - passwords, because their value is not shown;
 * - config-file;
 * - obsolete options that are not set;
 * - unset options whose default is the value of another option. For example, promote-timeout defaults to
 *   pause-expiry. An active line would pin promote-timeout to its current value, even if pause-expiry changes later.
 */
export function showConfig({ config, origins }: Pick<Loaded, 'config' | 'origins'>): string {
  return optionNames
    .map((name) => {
      const { explain } = declaration(name);
      const comments = [
        ...wrap(explain, COMMENT_WIDTH),
        ...wrap(
          `Default: ${defaultText(name)}. Used by ${usersText(name)}.${setBy(origins.get(name))}`,
          COMMENT_WIDTH,
        ),
      ];
      return [...comments.map((line) => `# ${line}`), assignment(name, config[name], origins)].join('\n');
    })
    .map((block) => `${block}\n`)
    .join('\n');
}

function assignment(name: OptionName, value: unknown, origins: Loaded['origins']): string {
  const { kind, follows, obsolete, onlyInFile } = declaration(name);
  if (onlyInFile === true) return kind.toToml(value) || exampleBlock();
  if (kind.secret) return `# ${name} = "..."`;
  const line = `${name} = ${kind.toToml(value)}`;
  const unset = (follows !== undefined || obsolete !== undefined) && !origins.has(name);
  return name === 'config-file' || unset ? `# ${line}` : line;
}

function setBy(origin: Origin | undefined): string {
  if (origin === undefined) return '';
  return ` Set by ${origin === 'environment' ? 'the environment' : `a ${origin}`}.`;
}
