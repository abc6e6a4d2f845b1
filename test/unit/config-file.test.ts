import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import {
  chmodSync,
  chownSync,
  lstatSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { writeConfigFile } from '../../src/adapters/templates/replace-file.js';
import { leadsTo, servesNobody, withoutHost } from '../../src/adapters/pgbouncer/ini.js';
import { topologyOf } from '../fakes/topologies.js';
import { viewAt } from '../fakes/views.js';

const never = new AbortController().signal;
let folder: string;
let file: string;

beforeEach(() => {
  folder = mkdtempSync(join(tmpdir(), 'pgcm-config-'));
  file = join(folder, 'pgbouncer.ini');
});
afterEach(() => rmSync(folder, { recursive: true, force: true }));

const mode = (path: string): string => (statSync(path).mode & 0o7777).toString(8);

describe('writing the config file', () => {
  it('creates a new file with mode 0640, whatever the umask is', async () => {
    const umask = process.umask(0o077);
    try {
      assert.equal(await writeConfigFile(file, 'text', never), 'written');
    } finally {
      process.umask(umask);
    }
    assert.equal(readFileSync(file, 'utf8'), 'text');
    assert.equal(mode(file), '640');
  });

  it('keeps owner and mode of the existing file', async () => {
    writeFileSync(file, 'old');
    chmodSync(file, 0o604);
    const isRoot = process.getuid?.() === 0;
    if (isRoot) chownSync(file, 1234, 4321);
    await writeConfigFile(file, 'new', never);
    assert.equal(mode(file), '604');
    if (isRoot) assert.deepEqual([statSync(file).uid, statSync(file).gid], [1234, 4321]);
  });

  it('replaces the file atomically, so a reader never sees a partial write', async () => {
    writeFileSync(file, 'old');
    const before = statSync(file).ino;
    await writeConfigFile(file, 'new', never);
    assert.notEqual(statSync(file).ino, before);
    assert.deepEqual(readdirSync(folder), ['pgbouncer.ini']);
  });

  it('does not write a file that already has the right text', async () => {
    writeFileSync(file, 'same');
    const before = statSync(file, { bigint: true });
    assert.equal(await writeConfigFile(file, 'same', never), 'unchanged');
    const after = statSync(file, { bigint: true });
    assert.deepEqual([after.ino, after.mtimeNs, after.ctimeNs], [before.ino, before.mtimeNs, before.ctimeNs]);
  });

  it('replaces the target of a symbolic link, and keeps the link', async () => {
    const elsewhere = join(folder, 'elsewhere');
    mkdirSync(elsewhere);
    const target = join(elsewhere, 'real.ini');
    writeFileSync(target, 'old');
    symlinkSync('elsewhere/real.ini', file);
    await writeConfigFile(file, 'new', never);
    assert.ok(lstatSync(file).isSymbolicLink());
    assert.equal(readFileSync(target, 'utf8'), 'new');
    assert.deepEqual(readdirSync(elsewhere), ['real.ini']);
    rmSync(target);
    await writeConfigFile(file, 'again', never);
    assert.ok(lstatSync(file).isSymbolicLink());
    assert.equal(readFileSync(target, 'utf8'), 'again');
  });

  it('removes abandoned temporary files, and no other files', async () => {
    const dead = spawnSync('sh', ['-c', ':']).pid;
    const left = `.pgbouncer.ini.pgcm-${dead}-1`;
    const ours = `.pgbouncer.ini.pgcm-${process.pid}-7`;
    const busy = `.pgbouncer.ini.pgcm-1-1`;
    const stuck = `.pgbouncer.ini.pgcm-1-2`;
    const others = ['.pgbouncer.ini.pgcm-notes', '.other.ini.pgcm-1-1', 'pgbouncer.ini.template'];
    for (const name of [left, ours, busy, stuck, ...others]) writeFileSync(join(folder, name), '');
    utimesSync(join(folder, stuck), 0, 0);
    await writeConfigFile(file, 'text', never);
    assert.deepEqual(readdirSync(folder).sort(), [busy, 'pgbouncer.ini', ...others].sort());
  });

  it('if deleting old temporary files fails, the error says that the config file itself was written', async () => {
    writeFileSync(file, 'old');
    mkdirSync(join(folder, `.pgbouncer.ini.pgcm-${spawnSync('sh', ['-c', ':']).pid}-1`));
    const message = /has the right content, but deleting old temporary files beside it failed/;
    await assert.rejects(writeConfigFile(file, 'new', never), message);
    assert.equal(readFileSync(file, 'utf8'), 'new');
  });

  it('keeps the old file, and leaves no temporary file, if the write is aborted', async () => {
    writeFileSync(file, 'old');
    const stop = new AbortController();
    stop.abort(new PgcmError('timed-out', 'too late'));
    await assert.rejects(writeConfigFile(file, 'new', stop.signal), (error) => hasCode(error, 'timed-out'));
    assert.equal(readFileSync(file, 'utf8'), 'old');
    assert.deepEqual(readdirSync(folder), ['pgbouncer.ini']);
  });

  it('names the file in the error if the file cannot be written', async () => {
    await assert.rejects(writeConfigFile(join(folder, 'no', 'such'), '', never), (error) => {
      assert.ok(hasCode(error, 'unavailable'));
      assert.match(error.message, /^writing .*\/no\/such: ENOENT/);
      return true;
    });
    mkdirSync(file);
    await assert.rejects(writeConfigFile(file, '', never), /pgbouncer\.ini: this path is not a regular file/);
  });

  /** Starts a child process that writes a long text to the config file. Waits for the child to exit. */
  const writeElsewhere = (limits: string, signal: string): ReturnType<typeof spawnSync> => {
    const module = import.meta.resolve('../../src/adapters/templates/replace-file.js');
    const script = `const { writeConfigFile } = await import(${JSON.stringify(module)});
      await writeConfigFile(${JSON.stringify(file)}, 'x'.repeat(100_000), ${signal});`;
    const args = ['-c', `${limits} exec "$@"`, 'sh', process.execPath, '--input-type=module', '-e', script];
    return spawnSync('sh', args, { encoding: 'utf8' });
  };

  it('keeps the old file if there is no space for the new one', () => {
    writeFileSync(file, 'old');
    const writer = writeElsewhere('ulimit -f 8;', 'new AbortController().signal');
    assert.match(String(writer.stderr), /writing .*pgbouncer\.ini: EFBIG: .*; the old file stays in place/);
    assert.equal(readFileSync(file, 'utf8'), 'old');
    assert.deepEqual(readdirSync(folder), ['pgbouncer.ini']);
  });

  it('keeps the old file after a crash before the rename, and cleans up on the next write', async () => {
    writeFileSync(file, 'old');
    // writeConfigFile() reads `signal.aborted` just before the rename. Pass a fake AbortSignal that kills the process
    // at that moment.
    const writer = writeElsewhere('', "{ get aborted() { process.kill(process.pid, 'SIGKILL'); } }");
    assert.equal(
      writer.signal,
      'SIGKILL',
      `the process was not killed before the rename; its stderr: ${String(writer.stderr)}`,
    );
    assert.equal(readFileSync(file, 'utf8'), 'old');
    assert.equal(readdirSync(folder).length, 2);
    await writeConfigFile(file, 'new', never);
    assert.deepEqual(readdirSync(folder), ['pgbouncer.ini']);
  });
});

describe('the pgbouncer.ini that pgcm generates from a template', () => {
  const open = (): Promise<PgBouncerIni> =>
    PgBouncerIni.open({ configFile: file, templateFile: join(folder, 'template'), timeout: 10_000 }, never);
  const template = (text: string): void => writeFileSync(join(folder, 'template'), text);

  it('requires a valid template', async () => {
    await assert.rejects(
      open(),
      (error) =>
        hasCode(error, 'bad-template') && /template: cannot be read: no such file/.test(error.message),
    );
    template('{{.Hots}}');
    await assert.rejects(open(), /template:1:4: there is no name "Hots"/);
    assert.deepEqual(readdirSync(folder), ['template']);
  });

  it('uses a changed template for the next write, unless the changed template is invalid', async () => {
    template('a = host={{.Host}}');
    const config = await open();
    assert.equal((await config.write(viewAt('10.0.0.1'), never)).outcome, 'written');
    template('b = host={{.Host}}');
    assert.equal((await config.write(viewAt('10.0.0.1'), never)).staleTemplate, undefined);
    assert.equal(readFileSync(file, 'utf8'), 'b = host=10.0.0.1');
    template('c = host={{.Host');
    const written = await config.write(viewAt('10.0.0.2'), never);
    assert.match(written.staleTemplate ?? '', /template:1:/);
    assert.equal(readFileSync(file, 'utf8'), 'b = host=10.0.0.2');
    rmSync(join(folder, 'template'));
    assert.match((await config.write(viewAt('10.0.0.1'), never)).staleTemplate ?? '', /no such file/);
    assert.equal(readFileSync(file, 'utf8'), 'b = host=10.0.0.1');
  });

  const READ_ONLY = `[databases]
app = host={{.Host}} port=5432 dbname=app
{{#if Replicas}}
app_ro = host={{#each Replicas}}{{#unless @first}},{{/unless}}{{Address}}{{/each}} port=5432 dbname=app
{{/if}}
`;
  const lines = (): string[] => readFileSync(file, 'utf8').trim().split('\n').slice(1);

  it('points a read-only database to the healthy standbys, and omits this database if no standby is healthy', async () => {
    template(READ_ONLY);
    const config = await open();
    await config.write(viewAt('10.77.0.11', topologyOf('pg01')), never);
    assert.deepEqual(lines(), [
      'app = host=10.77.0.11 port=5432 dbname=app',
      'app_ro = host=10.77.0.12,10.77.0.13 port=5432 dbname=app',
    ]);
    assert.deepEqual(config.follows, ['app']);
    await config.write(viewAt('10.77.0.11'), never);
    assert.deepEqual(lines(), ['app = host=10.77.0.11 port=5432 dbname=app']);
  });

  it('lists a read-only database among the databases to pause only if it might point to the primary', async () => {
    template(READ_ONLY);
    const config = await open();
    assert.deepEqual(
      config.follows,
      ['app', 'app_ro'],
      'before the first write, app_ro must be paused too: an old pgbouncer.ini might point it to the primary',
    );
    await config.write(viewAt('10.77.0.11', undefined, 'primary'), never);
    assert.deepEqual(lines()[1], 'app_ro = host=10.77.0.11 port=5432 dbname=app');
    assert.deepEqual(config.follows, ['app', 'app_ro']);
    await config.write(viewAt('10.77.0.11', topologyOf('pg01'), 'primary'), never);
    assert.deepEqual(config.follows, ['app']);
  });

  it('is up to date (isCurrent) as long as the template would produce the same text', async () => {
    template(READ_ONLY);
    const config = await open();
    const topology = topologyOf('pg01');
    assert.equal(config.isCurrent(viewAt('10.77.0.11', topology)), false);
    await config.write(viewAt('10.77.0.11', topology), never);
    const behind = topology.members.map((member) => ({ ...member, lag: member.lag && 8_388_608 }));
    assert.equal(config.isCurrent(viewAt('10.77.0.11', { ...topology, members: behind })), true);
    assert.equal(config.isCurrent(viewAt('10.77.0.11', { ...topology, members: [] })), false);
    assert.equal(config.isCurrent(viewAt('10.77.0.12', topology)), false);
  });

  it('rejects a template that could produce a host= without a value', async () => {
    template(
      'app = host={{.Host}}\n[databases]\nro = host={{#each Replicas}}{{Address}}{{/each}} port=5432\n',
    );
    await assert.rejects(
      open(),
      /template: .*the database ro can end up with an empty host=.*for example Replicas/,
    );
    template('{{#each Replicas}}{{Address}}{{/each}}');
    await assert.rejects(open(), /the template does not use \{\{\.Host\}\}/);
  });

  it('finishes simultaneous writes in the order in which they began', async () => {
    template('{{.Host}}');
    const config = await open();
    const hosts = Array.from({ length: 20 }, (_, n) => `10.0.0.${n + 1}`);
    await Promise.all(hosts.map((host) => config.write(viewAt(host), never)));
    assert.equal(readFileSync(file, 'utf8'), '10.0.0.20');
  });
});

describe('the [databases] entries of a pgbouncer.ini', () => {
  const leads = (ini: string): Record<string, unknown> => {
    const { databases, otherwise, named } = leadsTo(ini, '10.0.0.1');
    return { databases: Object.fromEntries(databases), otherwise, named: [...named] };
  };

  it('are returned as two lists: all entries, and the entries that point to the primary', () => {
    const ini = `; a = host=10.0.0.1
      [databases]
      app = host=10.0.0.1 port=5432 dbname=app
      # b = host=10.0.0.1
      report=dbname=app host = 10.0.0.9
      "od""d name" = host='10.0.0.1' password='it''s host=10.0.0.9'
      both = host=10.0.0.9,10.0.0.1
      longer = host=10.0.0.11
      local = port=5432
      %include /etc/pgbouncer/more.ini
      [pgbouncer]
      listen = host=10.0.0.1`;
    assert.deepEqual(leads(ini.replaceAll(/^ +/gm, '')), {
      databases: { app: '10.0.0.1', 'od"d name': '10.0.0.1', both: '10.0.0.9,10.0.0.1' },
      otherwise: undefined,
      named: ['app', 'report', 'od"d name', 'both', 'longer', 'local'],
    });
  });

  it('are listed by withoutHost() if their host= is empty or has an empty item', () => {
    const ini = `[databases]
      a = host= port=5432
      b = host=
      c = host='' port=1
      d = host=10.0.0.1,,10.0.0.2
      e = port=5432
      f = password='host= x' host='10.0.0.1'
      "g" = dbname=x host =
      [pgbouncer]
      h = host=`;
    assert.deepEqual(withoutHost(ini.replaceAll(/^ +/gm, '')), ['a', 'b', 'c', 'd', 'g']);
  });

  it('are absent only if the file has no entry and includes no other file', () => {
    const files = ['; app = host=a', '* = host=a', '%include /etc/pgbouncer/databases.ini'];
    const ini = (line: string) => `[databases]\n${line}\n[pgbouncer]\nlisten_port = 6432\n`;
    assert.deepEqual(files.map(ini).map(servesNobody), [true, false, false]);
  });

  it('can include the wildcard entry *', () => {
    assert.deepEqual(leads('[databases]\n* = host=10.0.0.1\n')['otherwise'], '10.0.0.1');
    assert.deepEqual(leads('[databases]\n* = host=10.0.0.2\n')['otherwise'], undefined);
  });
});
