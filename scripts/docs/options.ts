import { usages } from '../../src/cli/usage.js';
import { defaultText } from '../../src/config/describe.js';
import { declaration, type OptionName, optionNames, variableName } from '../../src/config/options.js';
import { apiOptions } from '../../src/config/options/api.js';
import { clusterOptions } from '../../src/config/options/cluster.js';
import { databaseOptions } from '../../src/config/options/database.js';
import { etcdOptions } from '../../src/config/options/etcd.js';
import { generalOptions } from '../../src/config/options/general.js';
import { getBackOptions } from '../../src/config/options/get-back.js';
import { inspectOptions } from '../../src/config/options/inspect.js';
import { managerOptions } from '../../src/config/options/manager.js';
import { operationOptions } from '../../src/config/options/operation.js';
import { pgbouncerOptions } from '../../src/config/options/pgbouncer.js';
import { postgresOptions } from '../../src/config/options/postgres.js';
import { proxyOptions } from '../../src/config/options/proxy.js';
import { reportOptions } from '../../src/config/options/report.js';
import { switchoverOptions } from '../../src/config/options/switchover.js';
import { choices } from '../../src/setup/programs/config-text.js';
import { outputFields, type Field } from '../../src/config/output-blocks.js';
import { code, escapeBars, replaceGenerated, table } from './markdown.js';

const subjects: readonly (readonly [string, object])[] = [
  ['General, and adding hosts', generalOptions],
  ['etcd', etcdOptions],
  ['PgBouncer', pgbouncerOptions],
  ['The failover API and HTTP', apiOptions],
  ['The cluster manager', managerOptions],
  ['PostgreSQL', postgresOptions],
  ['Members and the resource agent', clusterOptions],
  ['The proxy', { ...proxyOptions, output: true }],
  ['Databases', databaseOptions],
  ['A switchover', switchoverOptions],
  ['Operations, backups and upgrades', { ...operationOptions, ...getBackOptions }],
  ['Status and reports', { ...reportOptions, ...inspectOptions }],
];

/** Regenerates the tables in docs/reference/options.md. Each option is in one of them. */
export function withOptionTables(document: string): string {
  const first = choices.map(([name]) => name);
  const sections = subjects.map(([title, declared]) => {
    const names = optionNames.filter((name) => name in declared && !first.includes(name) && !isInHelp(name));
    return `## ${title}\n\n${optionsTable(names)}`;
  });
  const start = `## The options that people set first\n\nA new \`config.toml\` has these as comments.\n\n${optionsTable(first)}`;
  return replaceGenerated(document, 'options', [start, ...sections, flagsSection(first)].join('\n'));
}

/** Whether each command with this option explains it in its help. The daemons' options belong in config.toml. */
function isInHelp(name: OptionName): boolean {
  return declaration(name).commands.every(
    (command) => command !== 'supervise' && command !== 'proxy' && usages[command].options.includes(name),
  );
}

function flagsSection(shown: readonly OptionName[]): string {
  const names = optionNames.filter((name) => isInHelp(name) && !shown.includes(name));
  const rows = names.map((name) => [flagCell(name), declaration(name).commands.join(', ')]);
  return `## The main flags of single commands\n\n\`pgcm COMMAND --help\` explains these.\n\n${table([['flag and variable', 'commands'], ...rows])}`;
}

function flagCell(name: OptionName): string {
  const flag = `--${name} ${declaration(name).kind.label}`.trim();
  return `${code(escapeBars(flag))}<br>${code(variableName(name))}`;
}

/** A longer list of commands says little. `pgcm show-config` and the man page have it. */
const FEW_COMMANDS = 3;

function optionsTable(names: readonly OptionName[]): string {
  const rows = names.map((name) => {
    const { explain, onlyInFile, commands } = declaration(name);
    const users = commands.length > FEW_COMMANDS ? 'many' : commands.join(', ');
    if (onlyInFile === true) return [code(`[[${name}]]`), '', users, escapeBars(explain)];
    return [flagCell(name), code(escapeBars(defaultText(name))), users, escapeBars(explain)];
  });
  return table([['flag and variable', 'default', 'commands', 'description'], ...rows]);
}

/** Regenerates the table of `[[output]]` keys in docs/reference/templates.md. */
export function withOutputTable(document: string): string {
  const rows = Object.entries<Field<unknown>>(outputFields).map(
    ([name, { kind, default: fallback, explain }]) => {
      const usual = fallback === undefined ? 'required' : code(kind.toText(fallback.value) || 'none');
      return [code(name), kind.label, usual, explain];
    },
  );
  return replaceGenerated(document, 'output', table([['key', 'value', 'default', 'description'], ...rows]));
}
