import { actionsOf } from '../../src/cli/actions.js';
import { explanations } from '../../src/cli/explain/catalogue.js';
import { argumentOptions, commandList, namesOf, topics, type Topic } from '../../src/cli/commands.js';
import { declaration, flagNames, type OptionName } from '../../src/config/options.js';

/** The kind of value that an option or a command expects. */
type Value =
  | { readonly kind: 'none' | 'file' | 'other' }
  | { readonly kind: 'words'; readonly words: string };

function valueOf(name: OptionName): Value {
  const { label } = declaration(name).kind;
  if (label === '') return { kind: 'none' };
  if (label === 'PATH') return { kind: 'file' };
  // If an option has a fixed set of values, `label` (the placeholder in the help text) lists them, for example
  // `primary|replica`.
  return /^[a-z|-]+$/.test(label) ? { kind: 'words', words: label.replaceAll('|', ' ') } : { kind: 'other' };
}

function flagsOf(topic: Topic): readonly OptionName[] {
  if (topic === 'show-config') return flagNames;
  return flagNames.filter((name) => declaration(name).commands.some((command) => command === topic));
}

/** The fixed words that can follow the command. */
function choicesOf(topic: Topic): readonly string[] {
  if (topic === 'explain') return [...explanations.keys()];
  const argument = argumentOptions[topic];
  const value = argument === undefined ? undefined : valueOf(argument);
  return value?.kind === 'words' ? [value.words] : [...actionsOf(topic).keys()];
}

function wordsOf(topic: Topic): string {
  return [...choicesOf(topic), ...flagsOf(topic).map((name) => `--${name}`), '--help'].join(' ');
}

export function bashCompletion(): string {
  const withValue = (kind: Value['kind']): string =>
    flagNames
      .filter((name) => valueOf(name).kind === kind)
      .map((name) => `--${name}`)
      .join('|');
  const choices = flagNames.flatMap((name) => {
    const value = valueOf(name);
    return value.kind === 'words'
      ? [`    --${name}) COMPREPLY=($(compgen -W '${value.words}' -- "$word")); return ;;`]
      : [];
  });
  return `# Completes the command line of pgcm in bash.
_pgcm() {
    local word=\${COMP_WORDS[COMP_CWORD]} words='${topics.flatMap(namesOf).join(' ')} --help --version' index
    case \${COMP_WORDS[COMP_CWORD-1]} in
${choices.join('\n')}
    ${withValue('file')})
        compopt -o filenames
        COMPREPLY=($(compgen -f -- "$word"))
        return ;;
    ${withValue('other')})
        return ;;
    esac
    for ((index = 1; index < COMP_CWORD; index++)); do
        case \${COMP_WORDS[index]} in
${topics.map((topic) => `        ${namesOf(topic).join('|')}) words='${wordsOf(topic)}' ;;`).join('\n')}
        esac
    done
    COMPREPLY=($(compgen -W "$words" -- "$word"))
}
complete -F _pgcm pgcm
`;
}

export function zshCompletion(): string {
  const commands = commandList.map(({ name, summary }) => `    ${quoted(`${name}:${summary}`)}`);
  const cases = topics.map((topic) => {
    const argument = argumentOptions[topic];
    const options = flagsOf(topic).map(
      (name) => `      ${quoted(`--${name}[${escaped(summaryOf(name))}]${zshValue(name)}`)}`,
    );
    const choices = choicesOf(topic).join(' ');
    const first = argument === undefined ? choices && `:WORD:(${choices})` : zshValue(argument);
    const more = first === '' ? [] : [`      ${quoted(`1${first}`)}`];
    return `  ${namesOf(topic).join('|')}) _arguments \\\n${[...more, ...options, "      '--help[show the help of this command]'"].join(' \\\n')} ;;`;
  });
  return `#compdef pgcm
# Completes the command line of pgcm in zsh.
local curcontext="$curcontext" state line
_arguments -C '--help[show the daily commands]' '--version[print the version]' '1: :->command' '*:: :->arguments'
case $state in
command)
  local -a commands=(
${commands.join('\n')}
  )
  _describe command commands ;;
arguments)
  case $words[1] in
${cases.join('\n')}
  esac ;;
esac
`;
}

function zshValue(name: OptionName): string {
  const value = valueOf(name);
  if (value.kind === 'none') return '';
  const action = { file: '_files', other: ' ', words: '' }[value.kind];
  return `:${escaped(declaration(name).kind.label)}:${value.kind === 'words' ? `(${value.words})` : action}`;
}

export function fishCompletion(): string {
  const commands = commandList.map(
    ({ name, summary }) => `complete -c pgcm -n __fish_use_subcommand -a ${name} -d ${quoted(summary)}`,
  );
  const options = flagNames.map((name) => {
    const value = valueOf(name);
    const users = topics
      .filter((topic) => flagsOf(topic).includes(name))
      .flatMap(namesOf)
      .join(' ');
    const argument = { none: '', file: ' -rF', other: ' -x', words: '' }[value.kind];
    const choices = value.kind === 'words' ? ` -xa ${quoted(value.words)}` : argument;
    return `complete -c pgcm -n '__fish_seen_subcommand_from ${users}' -l ${name}${choices} -d ${quoted(summaryOf(name))}`;
  });
  const words = topics.flatMap((topic) => {
    const choices = choicesOf(topic).join(' ');
    return choices !== ''
      ? [
          `complete -c pgcm -n '__fish_seen_subcommand_from ${namesOf(topic).join(' ')}' -a ${quoted(choices)}`,
        ]
      : [];
  });
  return `# Completes the command line of pgcm in fish.
complete -c pgcm -f
${[...commands, ...words, ...options].join('\n')}
complete -c pgcm -l help -d 'show the help'
`;
}

/** The first sentence of an option's help text. */
function summaryOf(name: OptionName): string {
  return declaration(name).explain.replace(/\.\s[\s\S]*|\.$/, '');
}

/** Escapes colons and brackets, which are special characters for zsh's `_arguments`. */
function escaped(text: string): string {
  return text.replace(/[:[\]\\]/g, '\\$&');
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", "'\\''")}'`;
}
