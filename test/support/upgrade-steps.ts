/** The commands of the changelog's section on the upgrade from the last release. */
import assert from 'node:assert/strict';
import { PREVIOUS_RELEASE } from '../../src/util/version.js';
import { commandsOf, inlineCommandOf } from './manual.js';

const section = ['CHANGELOG.md', `Upgrade from ${PREVIOUS_RELEASE}`] as const;

/** The commands of the numbered steps, in their order. */
const patterns = {
  install: /^apt install /,
  status: /^pgcm status$/,
  trySwitchover: /^pgcm failover --dry-run$/,
  serveRole: /^pgcm roles app1 .* migrator$/,
  tryClosing: /^pgcm update-setup --dry-run$/,
  close: /^pgcm update-setup$/,
  restart: /^pgcm restart /,
};

/** The remedies in the tables that any native cluster can take. */
const remedies = {
  acceptLoss: /^ALTER DATABASE app .*'public\.sessions'$/,
  keepSilence: /^pgcm config set silence-timeout=/,
  nameClients: /^pgcm config set log_line_prefix=/,
};

/** Fails if the section has a step that no test knows. */
export function upgradeSteps(): Readonly<Record<keyof typeof patterns | keyof typeof remedies, string>> {
  const commands = commandsOf(...section, { HOST: 'app1', ROLE: 'migrator' });
  assert.equal(commands.length, Object.keys(patterns).length, commands.join('\n'));
  return Object.fromEntries([
    ...Object.entries(patterns).map(([name, pattern], at) => {
      assert.match(commands[at] ?? '', pattern);
      return [name, commands[at]];
    }),
    ...Object.entries(remedies).map(([name, pattern]) => [name, inlineCommandOf(...section, pattern)]),
  ]) as ReturnType<typeof upgradeSteps>;
}
