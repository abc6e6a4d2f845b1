import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  existsSync,
  lchownSync,
  linkSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { problemOfIni } from '../../src/adapters/pgbouncer/ini-check.js';
import { hostParts } from '../../src/cli/report/host.js';
import { collect, type Collected } from '../../src/cli/report/parts.js';
import { loadConfig } from '../../src/config/load.js';
import { System } from '../../src/setup/system.js';
import { readSiteFile } from '../../src/setup/update/site-file.js';
import { inFolder } from '../../src/util/files/guarded-paths.js';
import { storedHostId } from '../../src/util/files/host-id.js';
import { asText, readState } from '../../src/util/files/state-reader.js';
import { readUserText, SMALL_FILE } from '../../src/util/files/user-file.js';

const signal = new AbortController().signal;
const system = new System(signal);
const idOf = (flag: string, user: string): number => Number(execFileSync('id', [flag, user]).toString());
const SECRET = '7391';

describe('root, in a folder of postgres,', () => {
  const [uid, gid] = [idOf('-u', 'postgres'), idOf('-g', 'postgres')];
  const access = { owner: 'postgres:postgres', mode: 0o750 };
  let [top, data, closed, secret] = ['', '', '', ''];

  const folder = (path: string, owner = uid, mode = 0o755): string => {
    mkdirSync(path);
    chownSync(path, owner, owner === 0 ? 0 : gid);
    chmodSync(path, mode);
    return path;
  };
  const file = (path: string, text: string, owner = uid, mode = 0o600): string => {
    writeFileSync(path, text);
    chownSync(path, owner, gid);
    chmodSync(path, mode);
    return path;
  };
  const link = (target: string, name: string): string => {
    symlinkSync(target, join(data, name));
    lchownSync(join(data, name), uid, gid);
    return join(data, name);
  };

  beforeEach(() => {
    top = mkdtempSync('/tmp/pgcm-guarded-');
    chmodSync(top, 0o755);
    data = folder(join(top, 'data'));
    closed = folder(join(top, 'closed'), 0);
    secret = file(join(closed, 'host'), SECRET, 0);
  });
  afterEach(() => rmSync(top, { recursive: true }));

  const readers: Readonly<Record<string, (path: string) => Promise<unknown>>> = {
    'the installer': (path) => system.read(path),
    'the reader of settings': (path) => readUserText(path, { limit: SMALL_FILE }),
    'the reader of state': (path) => readState(path, 'format', asText(/\d/, 'digits')),
    'the reader of the host id': (path) => storedHostId(join(path, '..')),
    'update-setup': readSiteFile,
  };
  const traps: Readonly<Record<string, () => string>> = {
    'a symlink': () => link(secret, 'host'),
    'a symlink to its folder': () => join(link('../closed', 'folder'), 'host'),
    'a hard link': () => (linkSync(secret, join(data, 'host')), join(data, 'host')),
    'a symlink to an open file in a closed folder': () => {
      chmodSync(secret, 0o644);
      chmodSync(closed, 0o700);
      return link(secret, 'host');
    },
    'a symlink into its own process': () => link('/proc/self/maps', 'host'),
    'a FIFO': () => (execFileSync('mkfifo', [join(data, 'host')]), join(data, 'host')),
    'a loop': () => link('host', 'host'),
  };
  for (const [trap, lay] of Object.entries(traps)) {
    it(`reads nothing through ${trap}`, async () => {
      const path = lay();
      for (const [name, read] of Object.entries(readers))
        await assert.rejects(read(path), /the user postgres|regular file|symbolic link/, name);
    });
  }

  it('follows links to what postgres can read, also through its group', async () => {
    chmodSync(secret, 0o640);
    const path = join(link(closed, 'folder'), 'host');
    for (const read of Object.values(readers)) assert.match(JSON.stringify(await read(path)), /7391/);
  });

  it('follows its own links, and names the path of a missing file', async () => {
    symlinkSync(secret, join(top, 'own'));
    assert.equal(await system.read(join(top, 'own')), SECRET);
    assert.match((await system.read('/proc/net/tcp')) ?? '', /local_address/);
    assert.equal(await system.read(link('gone', 'dangling')), undefined);
    await assert.rejects(readSiteFile(join(data, 'gone')), new RegExp(`open '${data}/gone'`));
  });

  it("quotes nothing from a closed file that PgBouncer's template includes", async () => {
    writeFileSync(secret, `key${SECRET} = 1\n`);
    const around = { dialect: undefined, file: join(data, 'pgbouncer.ini'), signal };
    assert.equal(await problemOfIni(`%include ${secret}\n`, around), undefined);
    chmodSync(secret, 0o640);
    assert.match((await problemOfIni(`%include ${secret}\n`, around))?.why ?? '', /7391/);
  });

  it('changes nothing in a folder that postgres cannot write', async () => {
    const way = link(closed, 'folder');
    const changes = [
      () => system.write(join(way, 'host'), SECRET, access),
      () => system.write(join(way, 'new', 'file'), '', access),
      () => system.folder(join(way, 'new'), access),
      () => system.removeFile(join(way, 'host')),
      () => system.removeFolders([join(way, 'host')]),
      () => system.move(join(way, 'host'), join(top, 'moved')),
    ];
    for (const change of changes)
      await assert.rejects(change(), /postgres owns the symbolic link.*may not write/);
    assert.deepEqual([readdirSync(closed), statSync(secret).uid], [['host'], 0]);
  });

  it('does not give away a file that has a hard link there', async () => {
    chmodSync(secret, 0o644);
    linkSync(secret, join(data, 'file'));
    await system.write(join(data, 'file'), SECRET, access);
    assert.deepEqual([statSync(secret).uid, statSync(join(data, 'file')).uid], [0, uid]);
  });

  it('stays in a folder that is swapped for a link meanwhile', async () => {
    const inner = folder(join(data, 'inner'));
    await inFolder(inner, (held) => {
      renameSync(inner, join(data, 'away'));
      link(closed, 'inner');
      return writeFile(join(held, 'new'), '');
    });
    assert.deepEqual([readdirSync(closed), readdirSync(join(data, 'away'))], [['host'], ['new']]);
  });

  it('works behind a link to another folder of postgres', async () => {
    const disk = folder(join(top, 'disk'));
    const way = link(disk, 'folder');
    await system.folder(join(way, 'new'), access);
    await system.write(join(way, 'new', 'file'), 'text', access);
    assert.equal(readFileSync(join(disk, 'new', 'file'), 'utf8'), 'text');
    assert.deepEqual(
      [statSync(join(disk, 'new')).uid, statSync(join(disk, 'new')).mode & 0o7777],
      [uid, 0o750],
    );
    symlinkSync(closed, join(disk, 'new', 'link'));
    await system.removeFolders([join(way, 'new')]);
    assert.deepEqual([readdirSync(disk), existsSync(secret)], [[], true]);
  });

  describe('makes a report', () => {
    const report = async (): Promise<Collected> => {
      const options = {
        'postgres-data-dir': data,
        'postgres-log-file': join(data, 'server.log'),
        'pgbouncer-config-file': join(top, 'bouncer', 'pgbouncer.ini'),
      };
      const flags = new Map(
        Object.entries(options).map(([name, value]) => [name as keyof typeof options, [value]]),
      );
      const loaded = await loadConfig({ command: undefined, flags, env: {}, problems: [], signal });
      const parts = hostParts(loaded, signal).filter(({ name }) => /postgres|pg_hba|pgbouncer/.test(name));
      return collect(parts, (text) => text, signal);
    };
    const bouncerLogsTo = (path: string): void => {
      const proxy = idOf('-u', 'nobody');
      const ini = join(folder(join(top, 'bouncer'), proxy), 'pgbouncer.ini');
      file(ini, `[pgbouncer]\nlogfile = ${path}\n`, proxy);
    };
    const line = (text: string): string => `2026-01-01 00:00:00 UTC [7] LOG:  ${text}\n`;

    it('without the files that other users have chosen, and says why', async () => {
      writeFileSync(secret, line(SECRET));
      file(join(data, 'current_logfiles'), `stderr ${secret}\n`);
      link(secret, 'server.log');
      link(secret, 'postgresql.conf');
      file(join(data, 'pg_hba.conf'), SECRET, 0);
      bouncerLogsTo(secret);
      const { files, missing } = await report();
      assert.deepEqual([...files.keys()], ['settings/pgbouncer.ini']);
      assert.equal(missing.length, 5);
      for (const why of missing) assert.match(why, /the user (postgres|nobody) .* may not read \/tmp/);
    });

    it('with logs behind a link, and in a folder like /var/log/postgresql', async () => {
      const logs = folder(join(top, 'logs'), 0);
      chownSync(logs, 0, gid);
      chmodSync(logs, 0o1775);
      link(logs, 'log');
      file(join(data, 'current_logfiles'), 'stderr log/collector.log\n');
      file(join(logs, 'collector.log'), line('collected'));
      bouncerLogsTo(file(join(logs, 'pgbouncer.log'), line('pooled')));
      const { files, missing } = await report();
      assert.deepEqual(missing, []);
      assert.match(files.get('logs/postgresql-collector.log') ?? '', /collected/);
      assert.match(files.get('logs/pgbouncer.log') ?? '', /pooled/);
    });
  });
});
