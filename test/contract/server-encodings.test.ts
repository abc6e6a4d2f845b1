import assert from 'node:assert/strict';
import { appendFileSync, existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { withConnection } from '../../src/adapters/postgres/client/connection.js';
import { runArchiveCommand } from '../../src/adapters/postgres/archive/archive.js';
import { Pauses } from '../../src/adapters/postgres/archive/archive-pauses.js';
import { create, prepareRunning } from '../../src/adapters/postgres/data/create.js';
import { saveConfiguration } from '../../src/adapters/postgres/data/own-configuration.js';
import { readSettings, writeSettings } from '../../src/adapters/postgres/settings/settings.js';
import { configuredValue } from '../../src/adapters/postgres/process/start-settings.js';
import { forAll } from '../support/property.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();
const never = new AbortController().signal;

describe('a PostgreSQL with unusual settings and encodings', () => {
  let member: Member;
  let autoConf: string;
  before(async () => {
    member = await Member.make('pg01');
    await create(member.options, never);
    member.configure('standard_conforming_strings = off\narchive_mode = on');
    autoConf = join(member.options.dataDirectory, 'postgresql.auto.conf');
    await member.start();
    await member.promote();
  });
  after(() => member.remove());

  it('a new role can log in with its password, whatever the syntax of strings and the encoding', async () => {
    await member.ask("CREATE DATABASE old ENCODING 'LATIN1' LOCALE 'C' TEMPLATE template0");
    const password = "a\\tb'grün";
    for (const database of ['postgres', 'old']) {
      const [user, local] = [`in_${database}`, { ...member.options.local, database }];
      await prepareRunning({ ...member.options, local, standbyUser: user, standbyPassword: password }, never);
      const overTcp = { ...local, socketDir: '127.0.0.1', user, password };
      const rows = await withConnection(overTcp, 10_000, never, (one) => one.query('SELECT current_user'));
      assert.deepEqual(rows, [{ current_user: user }]);
    }
  });

  it('pgcm and PostgreSQL read the same value from postgresql.auto.conf', async () => {
    const pieces = ['a', ' ', '#', "''", "\\'", '\\\\', '\\t', '\\374', '\\q', '\xfc', '\xc3\xbc', '"'];
    await forAll(25, async (draw) => {
      const line = `${draw.one('x.y = ', '\tX.Y ', 'x.y=', 'x.y')}'(${draw.text(8, pieces)})'${draw.one('', ' # c', '\r')}\n`;
      appendFileSync(autoConf, line, 'latin1');
      const value = (await readSettings(member.options.dataDirectory))['x.y'];
      assert.equal(value, await configuredValue(member.options, 'x.y', never));
      await writeSettings(member.options.dataDirectory, { 'x.y': value });
      assert.equal(await configuredValue(member.options, 'x.y', never), value);
    });
  });

  it('an archive_command with a path in Latin-1 survives a pause, and archives to that path', async () => {
    const { options, folder } = member;
    const archive = Buffer.from(`${folder}/Köln`, 'latin1');
    mkdirSync(archive);
    const line = `archive_command = 'cp %p ${folder}/Köln/%f'\n`;
    appendFileSync(autoConf, line, 'latin1');
    for (const step of ['pause', 'resume'] as const) {
      const pauses = await Pauses.read(options.dataDirectory);
      pauses[step]('archive_command');
      await withConnection(options.local, 10_000, never, (connection) => pauses.alter(connection));
      assert.equal((await configuredValue(options, 'archive_command', never)) === '', step === 'pause');
    }
    assert.ok(readFileSync(autoConf, 'latin1').includes(line));
    writeFileSync(join(folder, 'segment'), '');
    const command = (await configuredValue(options, 'archive_command', never)) ?? '';
    await runArchiveCommand(options, command, { folder, name: 'segment' }, never);
    assert.ok(existsSync(Buffer.concat([archive, Buffer.from('/segment')])));
  });

  it('a folder or a dead link with the name of a configuration file does not stop a repair', async () => {
    const { dataDirectory, stateDirectory } = member.options;
    mkdirSync(join(dataDirectory, 'old.conf'));
    symlinkSync('/nonexistent', join(dataDirectory, 'gone.conf'));
    await saveConfiguration(member.options);
    assert.deepEqual(
      readFileSync(join(stateDirectory, 'configuration', 'postgresql.auto.conf')),
      readFileSync(autoConf),
    );
  });
});
