/** The places where a contract test runs the commands of a finding. */
import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { programFile } from '../../src/util/files/package-root.js';
import { shellWord } from '../../src/util/text/shell-word.js';
import { membersFor, printedFindings, type AdviceSite, type AdvisedCommand } from '../support/advice.js';
import { BINARIES } from './binaries.js';
import type { NativeCluster } from './native-cluster.js';
import { realFacts } from './real-facts.js';

/** A line for a shell, in which `pgcm` is that of this checkout. */
export const withPgcm = (command: string): string =>
  `pgcm() { ${[process.execPath, programFile()].map(shellWord).join(' ')} "$@"; }; ${command}`;

/**
 * Types a command into psql, or into a shell on a terminal, where it confirms with "yes". PostgreSQL's programs and pgcm
 * find the member through `env`. They need no `runuser` or `sudo`, because the test may use the servers already.
 */
async function type(
  { command, isSql, database = 'postgres' }: AdvisedCommand,
  env: Readonly<Record<string, string>>,
): Promise<void> {
  const line = withPgcm(command.replace(/^(sudo|runuser -u postgres --) /, ''));
  const [program, args] = isSql
    ? ['psql', ['-X', '-v', 'ON_ERROR_STOP=1', database]]
    : ['script', ['--quiet', '--return', '--command', line, '/dev/null']];
  const running = promisify(execFile)(program, args, {
    env: { PATH: `${BINARIES}:/usr/bin:/bin`, SHELL: '/bin/sh', TERM: 'dumb', PGUSER: 'postgres', ...env },
    cwd: '/',
  });
  running.child.stdin?.end(isSql ? `${command};` : 'yes\n');
  await running.catch((error: unknown) =>
    assert.fail(`${String(error)}\n${(error as { stdout?: string }).stdout}`),
  );
}

type Servers = Parameters<typeof realFacts>[0];

/**
 * Real servers in a fake cluster. Its view of their replication is made up, so that is no problem here.
 * @param find the default is the findings of `pgcm status`
 */
export function onServers(
  servers: Servers,
  find = async (): Promise<readonly Finding[]> => statusFindings((await realFacts(servers)).facts),
): AdviceSite {
  return {
    look: async () =>
      (await find()).map((one) => ({
        ...one,
        isProblem: one.weight !== 'notice' && !['no-sync-standby', 'member-down'].includes(one.kind),
      })),
    async run(command, found) {
      for (const name of membersFor(command, found, 'pg01', Object.keys(servers))) {
        const { folder, port } = servers[name as keyof Servers] ?? assert.fail(`${name} is not real`);
        await type(command, { PGHOST: folder, PGPORT: String(port) });
      }
    },
  };
}

/** @param looking the command that prints the findings */
export function onCluster(cluster: NativeCluster, looking: readonly string[] = ['status']): AdviceSite {
  const names = cluster.members.map(({ name }) => name);
  return {
    look: async () => printedFindings(await cluster.member('pg01').pgcm(...looking, '--json')),
    async run(command, found) {
      const primary = (await cluster.record())?.primary ?? 'pg01';
      for (const name of membersFor(command, found, primary, names)) {
        const { folder, configFile } = cluster.member(name);
        await type(command, { PGHOST: folder, PGCM_CONFIG_FILE: configFile });
      }
    },
  };
}
