import { defaultText, wrap } from '../config/describe.js';
import { declaration, optionNames, type OptionName } from '../config/options.js';
import {
  aliasTexts,
  argumentOptions,
  argumentTexts,
  commandList,
  commandTexts,
  wordsFor,
  type Topic,
} from './commands.js';
import { commandGroups, usages } from './usage.js';

const WIDTH = 80;

/** @param topic the command to explain. If it is undefined, the help lists all commands. */
export function help(topic: Topic | undefined): string {
  return topic === undefined ? overview() : commandHelp(topic);
}

function overview(): string {
  const column = Math.max(...commandList.map(({ name }) => name.length)) + 2;
  return page([
    ['Usage: pgcm COMMAND [OPTION...]'],
    wrap(
      'Moves the primary of a PostgreSQL cluster without a failed query, and sends clients to the current primary.',
      WIDTH,
    ),
    ...commandGroups.map(({ task, topics }) => [
      `${task}:`,
      ...topics.flatMap(wordsFor).map(({ name, summary }) => `  ${name.padEnd(column)}${summary}`),
    ]),
    wrap(
      '`pgcm COMMAND --help` explains a command, its options and its exit statuses. You can set an option as a flag ' +
        '(--etcd-timeout), as an environment variable (PGCM_ETCD_TIMEOUT), or in a TOML file (--config-file). ' +
        'Flags override variables, and variables override the file.',
      WIDTH,
    ),
  ]);
}

function commandHelp(topic: Topic): string {
  const { summary, about, statuses } = commandTexts[topic];
  const { examples, options } = usages[topic];
  const others = optionNames.filter(
    (name) => !options.includes(name) && declaration(name).commands.some((command) => command === topic),
  );
  return page([
    [`Usage: pgcm ${topic}${argumentOf(topic)} [OPTION...]`],
    wrap(`${topic}: ${summary}.`, WIDTH),
    [examples.length === 1 ? 'Example:' : 'Examples:', ...examples.map((example) => `  ${example}`)],
    ...(options.length === 0 ? [] : [['Options:', ...options.flatMap((name) => optionHelp(name, topic))]]),
    ...[...aliasTexts(topic), ...about].map((paragraph) => wrap(paragraph, WIDTH)),
    ['Exit status:', ...statuses.flatMap(([status, meaning]) => indent(`${status}: ${meaning}`, 2))],
    ...(others.length === 0
      ? []
      : [
          ['Other options:', ...others.flatMap((name) => otherOptionHelp(name, topic))],
          wrap(ABOUT_OPTIONS, WIDTH),
        ]),
  ]);
}

const ABOUT_OPTIONS =
  '`pgcm show-config` and `man pgcm` explain every option. A DURATION looks like 500ms, 3s or 1m30s. Options shown ' +
  'with "..." take several values, separated by commas. You can also set an option as an environment variable or in ' +
  'the TOML config file. For example, PGCM_ETCD_TIMEOUT and the TOML key etcd-timeout mean the same as --etcd-timeout.';

function argumentOf(topic: Topic): string {
  const option = argumentOptions[topic];
  const parts = [option && declaration(option).kind.label, argumentTexts[topic]];
  return parts.map((part) => (part === undefined ? '' : ` ${part}`)).join('');
}

function optionHelp(name: OptionName, topic: Topic): readonly string[] {
  const { explain, explainFor } = declaration(name);
  return [optionLine(name, topic), ...indent(explainFor?.[topic] ?? explain, 6)];
}

/** The name `--force` does not say what it puts at risk, so that option is always explained. */
function otherOptionHelp(name: OptionName, topic: Topic): readonly string[] {
  return name === 'force' ? optionHelp(name, topic) : [optionLine(name, topic)];
}

function optionLine(name: OptionName, topic: Topic): string {
  const { kind, labelFor, onlyInFile } = declaration(name);
  if (onlyInFile === true) return `  [[${name}]] in the TOML file`;
  const value = kind.label === '' ? '' : ` ${labelFor?.[topic] ?? kind.label}`;
  return `  --${name}${value}  (default: ${defaultText(name)})`;
}

function indent(text: string, by: number): readonly string[] {
  return wrap(text, WIDTH - by).map((line) => `${' '.repeat(by)}${line}`);
}

/** Puts an empty line between paragraphs. */
function page(paragraphs: readonly (readonly string[])[]): string {
  return `${paragraphs.map((lines) => lines.join('\n')).join('\n\n')}\n`;
}
