import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { z } from 'zod';
import { hasCode } from '../../src/domain/errors.js';
import { newKey, publicKeyOf } from '../../src/setup/certificates/certificates.js';
import { ask } from '../../src/setup/join/join-client.js';
import { copyConfiguration, requireFilesElsewhere } from '../../src/setup/join/join-copy.js';
import { databaseAnswer, type DatabaseAnswer } from '../../src/setup/join/join-protocol.js';
import { System } from '../../src/setup/system.js';
import { forever } from './etcd-support.js';
import { JoinSite } from './join-site.js';

const host = '127.78.3.1';
const latin1 = Buffer.from('# f\xfcr M\xfcller\r\nwork_mem = 8MB', 'latin1');

describe("pgcm join copies PostgreSQL's configuration", () => {
  const scratch = mkdtempSync(join(tmpdir(), 'pgcm-join-files-'));
  const [root, original] = [join(scratch, 'host'), join(scratch, 'original')];
  const folder = join(root, 'main');
  const publicKey = publicKeyOf(newKey());
  let site: JoinSite;
  let reports: string[];

  before(async () => {
    site = await JoinSite.start(host);
  });
  beforeEach(() => {
    for (const path of [root, original]) rmSync(path, { recursive: true, force: true });
    Object.assign(site.secrets.place, {
      configFile: join(folder, 'postgresql.conf'),
      dataDirectory: join(root, 'data'),
    });
    reports = [];
  });
  after(async () => {
    await site.stop();
    rmSync(scratch, { recursive: true });
  });

  /** Creates files below `folder`. `-> TARGET` makes a link, and a name that ends with a slash makes a folder. */
  function create(files: Readonly<Record<string, string | Buffer>>): void {
    for (const [name, content] of Object.entries(files)) {
      const path = join(folder, name);
      mkdirSync(name.endsWith('/') ? path : dirname(path), { recursive: true });
      if (typeof content === 'string' && content.startsWith('-> ')) symlinkSync(content.slice(3), path);
      else if (!name.endsWith('/')) writeFileSync(path, content);
    }
  }

  async function request<T>(shape: z.ZodType<T>): Promise<T> {
    const { id, secret } = await site.newToken('database');
    const body = {
      kind: 'database',
      postgres: ['17'],
      etcd: '3.5',
      id,
      secret,
      name: 'pg02',
      publicKey,
      wantsTree: true,
    };
    return ask({ host, path: '/join' }, body, shape, { ca: site.authority.cert }, forever);
  }

  /** Gets the answer, and then moves the files away, so that this machine looks like the new host. */
  async function answerOnNewHost(): Promise<DatabaseAnswer> {
    const answer = await request(databaseAnswer);
    renameSync(root, original);
    return answer;
  }

  const copy = (answer: DatabaseAnswer): Promise<void> =>
    copyConfiguration(new System(forever), answer, (text) => void reports.push(text));

  /** The kind, link target and name of everything below a folder. */
  const listing = (path = folder, format = '%P %y %l'): readonly string[] =>
    execFileSync('find', [path, '-mindepth', '1', '-printf', `${format}\\0`], { encoding: 'utf8' })
      .split('\0')
      .slice(0, -1)
      .map((line) => line.trim())
      .sort();

  it('with nested folders, links, unusual names and every byte, including files that only an include names', async () => {
    create({
      'postgresql.conf': `include_dir = 'conf.d'\nINCLUDE 'it''s here/memory.inc' # why\ninclude_dir empty\nhba_file = '${folder}/rules/hba'\n`,
      'conf.d/old/tuning.conf': latin1,
      'conf.d/10 größe.conf': '-> ../available/size',
      'conf.d/.hidden.conf': '',
      'conf.d/absolute.conf': `-> ${folder}/conf.d/old/tuning.conf`,
      'available/size': "include '../linked/more.inc'\ninclude '../postgresql.conf'\n",
      linked: '-> deep/down',
      'deep/down/more.inc': Buffer.from([0xef, 0xbb, 0xbf, 0xff, 0]),
      "it's here/memory.inc": latin1,
      'empty/': '',
      'dangling.conf': '-> nowhere',
      'loop.conf': '-> loop.conf',
      'rules/hba': 'host all @admins 10.0.0.0/8 scram-sha-256\n',
      'rules/admins': 'anna\n',
      '__proto__.conf': 'x',
    });
    await copy(await answerOnNewHost());
    const source = join(original, 'main');
    assert.deepEqual(listing(folder, '%P %y %l %m'), listing(source, '%P %y %l %m'));
    execFileSync('diff', ['--recursive', '--no-dereference', source, folder]);
    assert.deepEqual([...new Set(listing(folder, '%u'))], ['postgres']);
  });

  it('without keys, backups or a data directory that lie beside it', async () => {
    site.secrets.place.dataDirectory = join(folder, 'data');
    create({
      'postgresql.conf': "#include 'server.key'\ninclude 'data/extra.conf'\n",
      ...{ 'server.key': 'secret', 'postgresql.conf.bak': '', 'data/extra.conf': '', logs: '-> /var/log' },
    });
    await copy(await answerOnNewHost());
    assert.deepEqual(listing(), ['postgresql.conf f']);
  });

  it('a link that leaves the folder stays a link if the new host has its target, and becomes a copy otherwise', async () => {
    create({
      ...{ 'postgresql.conf': '-> ../site/main', 'conf.d': '-> ../site/parts', 'own.conf': '-> ../own' },
      ...{ '../site/main': "include_dir 'conf.d'\n", '../site/parts/a.conf': latin1, '../own': 'first host' },
    });
    const answer = await answerOnNewHost();
    create({ '../own': 'new host' });
    await copy(answer);
    assert.deepEqual(listing(), ['conf.d d', 'conf.d/a.conf f', 'own.conf l ../own', 'postgresql.conf f']);
    assert.deepEqual(readFileSync(join(folder, 'conf.d/a.conf')), latin1);
  });

  it('keeps and names what the new host already has, and writes through no link', async () => {
    create({ 'postgresql.conf': 'a', 'same.conf': 'b', 'conf.d/c.conf': 'c' });
    const answer = await answerOnNewHost();
    create({ 'postgresql.conf': 'edited', 'same.conf': 'b', 'conf.d': '-> ../other', '../other/': '' });
    await copy(answer);
    assert.equal(readFileSync(join(folder, 'postgresql.conf'), 'utf8'), 'edited');
    assert.deepEqual(listing(join(root, 'other')), []);
    assert.deepEqual(reports, [`this host keeps its own ${folder}/postgresql.conf, ${folder}/conf.d`]);
  });

  it('names an included file outside the folder that the new host lacks', async () => {
    create({
      'postgresql.conf': "include '../a.conf'\ninclude_if_exists '../b.conf'\n",
      '../a.conf': '',
      '../b.conf': '',
    });
    const answer = await answerOnNewHost();
    await assert.rejects(
      requireFilesElsewhere(answer, 'pg01'),
      /needs \S+\/host\/a\.conf, which .* from pg01/,
    );
    create({ '../a.conf': '' });
    await requireFilesElsewhere(answer, 'pg01');
  });

  it('refuses with the name of a file that cannot be sent', async () => {
    const refused = (why: RegExp): Promise<void> =>
      assert.rejects(
        request(databaseAnswer),
        (error) => hasCode(error, 'refused') && why.test(error.message),
      );
    create({ 'postgresql.conf': '', 'odd.conf': '' });
    const odd = join(folder, 'odd.conf');
    truncateSync(odd, 2 ** 30);
    await refused(/odd\.conf: is larger than 16/);
    rmSync(odd);
    execFileSync('mkfifo', [odd]);
    await refused(/odd\.conf: cannot be read: this is not a regular file/);
    rmSync(odd);
    writeFileSync(Buffer.from(join(folder, 'f\xfcr.conf'), 'latin1'), '');
    await refused(/r\.conf is gone, or its name is not UTF-8/);
  });

  it('never to a place outside the folder', async () => {
    create({ 'postgresql.conf': '' });
    const answer = await answerOnNewHost();
    const isRead = (path: string): boolean =>
      databaseAnswer.safeParse({
        ...answer,
        tree: { entries: [{ kind: 'folder', path, mode: 0 }], elsewhere: [] },
      }).success;
    assert.deepEqual(['x/a', '../a', '/a', 'x/../../a'].map(isRead), [true, false, false, false]);
  });

  it('an answer that the new host cannot read is a message, not a stack trace', async () => {
    create({ 'postgresql.conf': '' });
    await assert.rejects(
      request(z.object({ later: z.string() })),
      /answer of 127\S+ \(field later\)\. Install the same/,
    );
  });
});
