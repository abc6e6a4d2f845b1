import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { Agent } from '../../src/managers/pacemaker/agent.js';
import { readCrmMon, type CrmMon } from '../../src/managers/pacemaker/crm-mon.js';
import { hasCode } from '../../src/domain/errors.js';
import { packageFile } from '../../src/util/files/package-root.js';

const never = new AbortController().signal;
const healthy = readFileSync(packageFile('test', 'fixtures', 'crm_mon', 'healthy.xml'), 'utf8');

function mon(agent = 'ocf:heartbeat:pgsql'): CrmMon {
  return readCrmMon(healthy.replaceAll('ocf:heartbeat:pgsql', agent), 'msPostgresql');
}

/**
 * ocf:heartbeat:pgsql refuses to start a former primary while the lock file PGSQL.lock exists. In a "rejoin", pgcm
 * removes this file so that Pacemaker can start the former primary as a standby.
 */
describe('the PostgreSQL resource agent on the local node', () => {
  let folder: string;
  let parameters: Record<string, string>;
  let commands: string[];
  let agent: Agent;

  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'pgcm-agent-'));
    parameters = { tmpdir: folder, pgdata: '/var/lib/postgresql/15/main' };
    commands = [];
    agent = new Agent(
      {
        getOptional: (file, args) => {
          assert.deepEqual(
            [file, ...args.slice(0, 3)],
            ['crm_resource', '--resource', 'pgsql', '--get-parameter'],
          );
          // crm_resource prints a line feed after a value, and nothing for a parameter that is not set.
          const value = parameters[args[3] ?? ''];
          return Promise.resolve(value === undefined ? '' : `${value}\n`);
        },
        change: (file, args) => {
          commands.push([file, ...args].join(' '));
          return Promise.resolve();
        },
      },
      'msPostgresql',
    );
  });
  afterEach(() => rmSync(folder, { recursive: true, force: true }));

  const cleanup = 'crm_resource --cleanup --resource msPostgresql --node pg01';

  it('a rejoin removes the lock file, clears the Pacemaker fail count, and is idempotent', async () => {
    const file = join(folder, 'PGSQL.lock');
    writeFileSync(file, '');
    assert.equal(await agent.keepsDown(mon(), never), true);
    await agent.rejoin(mon(), 'pg01', never);
    assert.equal(existsSync(file), false);
    assert.equal(await agent.keepsDown(mon(), never), false);
    await agent.rejoin(mon(), 'pg01', never);
    assert.deepEqual(commands, [cleanup, cleanup]);
  });

  it('if a rejoin cannot remove the lock file, pgcm suggests an rm command and changes nothing in Pacemaker', async () => {
    parameters['tmpdir'] = join(folder, 'a-file');
    writeFileSync(join(folder, 'a-file'), '');
    await assert.rejects(
      agent.rejoin(mon(), 'pg01', never),
      (e) => hasCode(e, 'unavailable') && !e.retryable && e.message.includes('Run as root: rm -f '),
    );
    assert.deepEqual(commands, []);
    assert.equal(
      await agent.keepsDown(mon(), never),
      true,
      'a lock file that cannot be checked must count as present',
    );
  });

  it('pgcm shows the commands for a manual rejoin, and uses the default lock file path if tmpdir is not set', async () => {
    assert.deepEqual(await agent.commands(mon(), 'pg01', never), [`rm -f ${folder}/PGSQL.lock`, cleanup]);
    parameters = {};
    assert.equal(await agent.lockFile(mon(), never), '/var/lib/pgsql/tmp/PGSQL.lock');
    parameters = { tmpdir: 'relative' };
    await assert.rejects(agent.lockFile(mon(), never), (e) => hasCode(e, 'invalid-answer'));
  });

  it('an agent other than ocf:heartbeat:pgsql has no lock file, so a rejoin only clears the fail count', async () => {
    const other = mon('ocf:pgcm:postgresql');
    assert.equal(await agent.keepsDown(other, never), false);
    assert.deepEqual(await agent.commands(other, 'pg01', never), [cleanup]);
    await agent.rejoin(other, 'pg01', never);
    assert.deepEqual(commands, [cleanup]);
  });

  it('the parameter pgdata is used as the data directory only if it is an absolute path', async () => {
    assert.equal(await agent.dataDirectory(mon(), never), '/var/lib/postgresql/15/main');
    parameters = { pgdata: 'main' };
    assert.equal(await agent.dataDirectory(mon(), never), undefined);
    parameters = {};
    assert.equal(await agent.dataDirectory(mon(), never), undefined);
  });
});
