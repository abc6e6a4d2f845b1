import { aliasTexts, commandTexts } from '../../src/cli/commands.js';
import { defaultText, usersText } from '../../src/config/describe.js';
import { declaration, type OptionName, optionNames, variableName } from '../../src/config/options.js';
import { commandNames } from '../../src/config/options/commands.js';
import { outputFields, type Field } from '../../src/config/output-blocks.js';
import { code, escapeBars, replaceGenerated, table } from './markdown.js';

/**
 * Regenerates the tables in docs/reference/options.md: one for the options that nearly all commands have, and one for each
 * command.
 */
export function withOptionTables(document: string): string {
  const isCommon = (name: OptionName): boolean => usersText(name).startsWith('all commands');
  const sections = commandNames.map((command) => {
    const own = optionNames.filter((name) => !isCommon(name) && declaration(name).commands.includes(command));
    const options = own.length === 0 ? 'This command has no options of its own.\n' : optionsTable(own);
    const about = [sentence(commandTexts[command].summary), ...aliasTexts(command)].join(' ');
    return `## pgcm ${command}\n\n${about}\n\n${options}`;
  });
  const common = `## All commands\n\nThese options apply to all commands, except that \`pgcm token\` does not have the \`etcd-*\` options. \`pgcm init\` and \`pgcm join\` need the etcd options only if you already run etcd.\n\n${optionsTable(optionNames.filter(isCommon))}`;
  return replaceGenerated(document, 'options', [common, ...sections].join('\n'));
}

function optionsTable(names: readonly OptionName[]): string {
  const rows = names.map((name) => {
    const { kind, explain, onlyInFile } = declaration(name);
    if (onlyInFile === true) return [code(`[[${name}]]`), '', escapeBars(explain)];
    const flag = `--${name}${kind.label === '' ? '' : ` ${kind.label}`}`;
    return [
      `${code(name)}<br>${code(escapeBars(flag))}<br>${code(variableName(name))}`,
      code(escapeBars(defaultText(name))),
      escapeBars(explain),
    ];
  });
  return table([['TOML key, flag, variable', 'default', 'description'], ...rows]);
}

function sentence(text: string): string {
  return `${text.charAt(0).toUpperCase()}${text.slice(1)}.`;
}

/** Regenerates the table of `[[output]]` keys in docs/outputs.md. */
export function withOutputTable(document: string): string {
  const rows = Object.entries<Field<unknown>>(outputFields).map(
    ([name, { kind, default: fallback, explain }]) => {
      const usual = fallback === undefined ? 'required' : code(kind.toText(fallback.value) || 'none');
      return [code(name), kind.label, usual, explain];
    },
  );
  return replaceGenerated(document, 'output', table([['key', 'value', 'default', 'description'], ...rows]));
}
