import assert from 'node:assert/strict';
import fs, { mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { configuredValue } from '../../src/adapters/postgres/process/start-settings.js';
import { configFileInUse } from '../../src/adapters/postgres/settings/moved-file.js';
import { moveConfiguration } from '../../src/operations/upgrade/move-configuration.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const never = new AbortController().signal;

describe('moving a configuration into the data directory', () => {
  let member: Member;
  beforeEach(async () => (member = await Member.make('pg01')));
  afterEach(() => member.remove());

  const at = (path: string): string => join(member.folder, path);
  const options = (): ServerOptions => ({
    ...member.options,
    configFile: configFileInUse(at('etc/main/postgresql.conf'), at('state')),
  });
  const valueOf = (name: string): Promise<string | undefined> => configuredValue(options(), name, never);

  /** `postgres -C` needs only the files of the configuration. */
  function lay(files: Readonly<Record<string, string>>): void {
    for (const folder of ['etc', 'data', 'state']) rmSync(at(folder), { recursive: true, force: true });
    mkdirSync(at('state'));
    for (const [path, text] of Object.entries({ 'data/PG_VERSION': '15\n', ...files })) {
      mkdirSync(dirname(at(path)), { recursive: true, mode: 0o700 });
      writeFileSync(at(path), text);
    }
  }

  function layDebian(): void {
    const main = [
      `data_directory = '${at('data')}'`,
      `hba_file = '${at('etc/main/rules.conf')}'`,
      `external_pid_file = '${at('15-main.pid')}'`,
      `include_dir = 'conf.d'`,
      `include '${at('etc/main/more/absolute.conf')}'`,
      `include_if_exists '../shared.conf'`,
      `include_if_exists 'optional.conf'`,
      `include_if_exists '${at('data/pgcm.conf')}'`,
    ];
    lay({
      'etc/main/postgresql.conf': `${main.join('\r\n')}\r\n`,
      'etc/main/rules.conf': `local all @admins peer\n`,
      'etc/main/admins': 'postgres\n',
      'etc/main/server.key': 'a key',
      'etc/main/conf.d/site.conf': 'work_mem = 1001\n',
      'etc/main/more/absolute.conf': 'temp_buffers = 1002\n',
      'etc/shared.conf': 'statement_timeout = 1003\n',
      'etc/linked.conf': 'lock_timeout = 1004\n',
      'data/pgcm.conf': 'deadlock_timeout = 1005\n',
      'data/pg_hba.conf': 'host all all all trust\n',
      'data/conf.d/stray.conf': 'work_mem = 666\n',
      'data/optional.conf': 'work_mem = 666\n',
    });
    symlinkSync('../../linked.conf', at('etc/main/conf.d/linked.conf'));
  }

  async function assertSame(): Promise<void> {
    const names = ['work_mem', 'temp_buffers', 'statement_timeout', 'lock_timeout', 'deadlock_timeout'];
    assert.deepEqual(await Promise.all(names.map(valueOf)), ['1001', '1002', '1003', '1004', '1005']);
    const rules = (await valueOf('hba_file')) ?? assert.fail();
    assert.equal(readFileSync(rules, 'utf8'), 'local all @admins peer\n');
    assert.equal(readFileSync(join(dirname(rules), 'admins'), 'utf8'), 'postgres\n');
  }

  it('keeps every setting and rule, hides the server from Debian, and deletes nothing', async () => {
    layDebian();
    writeFileSync(at('data/pg_hba.conf.before-upgrade'), 'earlier');
    const original = readFileSync(at('etc/main/postgresql.conf'), 'utf8');
    await moveConfiguration(options(), never);
    await assertSame();
    assert.equal(fs.existsSync(at('etc/main/postgresql.conf')), false);
    assert.equal(readFileSync(at('etc/main/postgresql.conf.before-upgrade'), 'utf8'), original);
    assert.equal(readFileSync(at('data/pg_hba.conf.before-upgrade'), 'utf8'), 'earlier');
    assert.equal(readFileSync(at('data/pg_hba.conf.before-upgrade-2'), 'utf8'), 'host all all all trust\n');
    assert.equal(readFileSync(at('etc/main/server.key'), 'utf8'), 'a key');
    assert.equal(fs.lstatSync(at('etc/linked.conf')).isFile(), true);
    assert.equal(fs.readlinkSync(at('etc/main/rules.conf')), at('data/pg_hba.conf'));
    rmSync(at('etc/main'), { recursive: true });
    await assertSame();
  });

  it('leaves a working configuration wherever it is interrupted, and completes the move later', async () => {
    const { rename } = fs.promises;
    for (let allowed = 0, left = -1; left < 0; allowed += 1) {
      layDebian();
      left = allowed;
      // Each change that PostgreSQL or pgcm can see is a rename.
      const dying = mock.method(fs.promises, 'rename', (from: string, to: string) =>
        --left < 0 ? Promise.reject(new Error('killed')) : rename(from, to),
      );
      syncBuiltinESMExports();
      await moveConfiguration(options(), never).catch((error: unknown) =>
        assert.match(String(error), /killed/),
      );
      dying.mock.restore();
      syncBuiltinESMExports();
      assert.ok(allowed > 0 || left < 0, 'nothing was interrupted');
      await assertSame();
      await moveConfiguration(options(), never);
      assert.equal(options().configFile, '');
      await assertSame();
    }
  });

  it('does not take a lost file for one that has moved', () => {
    lay({ 'data/postgresql.conf': '' });
    assert.equal(options().configFile, at('etc/main/postgresql.conf'));
  });

  it('refuses to replace a file that is in use, and names it', async () => {
    lay({
      'etc/main/postgresql.conf': `include 'site.conf'\ninclude '${at('data/site.conf')}'\n`,
      'etc/main/site.conf': 'work_mem = 1001\n',
      'data/site.conf': 'temp_buffers = 1002\n',
    });
    await assert.rejects(moveConfiguration(options(), never), /Give \S+\/main\/site\.conf another name/);
    assert.deepEqual(readdirSync(at('data')).sort(), ['PG_VERSION', 'site.conf']);
  });

  it('refuses if other access rules would come into force', async () => {
    lay({
      'etc/main/postgresql.conf': `include '../first.conf'\nhba_file = '${at('etc/main/pg_hba.conf')}'\n`,
      'etc/main/pg_hba.conf': '',
      'etc/first.conf': `hba_file = '${at('etc/open.conf')}'\n`,
    });
    await assert.rejects(moveConfiguration(options(), never), /sets hba_file to \S+\/open\.conf/);
    assert.equal(await valueOf('hba_file'), at('etc/main/pg_hba.conf'));
  });
});
