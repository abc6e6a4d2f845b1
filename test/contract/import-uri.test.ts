import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { rootCertificates } from 'node:tls';
import { type ImportAccess, importFindings, type ImportState } from '../../src/domain/operations/import.js';
import { readAccess } from '../../src/operations/import/source/access.js';
import { until } from '../../src/util/time/until.js';
import { selfSigned } from '../support/self-signed.js';
import { ImportPair } from './import-pair.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const BOUND = 'sslmode=require&channel_binding=require';

const COPIED: Omit<ImportState, 'source'> = {
  id: 'a',
  access: 'a',
  boundMembers: ['pg01'],
  databases: [{ name: 'shop', admitted: [] }],
  stage: 'ready',
  side: 'source',
  isRouted: true,
  listed: [],
  isSettled: true,
  pausedFor: '',
  trouble: '',
};

describe('the check of the server in a pasted URI', () => {
  const { signal } = new AbortController();
  const { cert, key } = selfSigned('localhost');
  let pair: ImportPair;

  function write(name: string, text: string): string {
    const path = join(pair.source.data, name);
    writeFileSync(path, text, { mode: 0o600 });
    return path;
  }

  async function useMethods(mover: string, others = 'scram-sha-256'): Promise<void> {
    write('pg_hba.conf', `local all all trust\nhost all mover all ${mover}\nhost all all all ${others}\n`);
    const loaded = (): Promise<unknown> => pair.ask('source', 'SELECT pg_conf_load_time()::text');
    const earlier = await loaded();
    pair.source.signal('SIGHUP');
    await until(async () => (await loaded()) !== earlier, { what: 'the reload', every: 10 }, signal);
  }

  async function read(
    query: string,
    { host = 'localhost', password = 'm' } = {},
  ): Promise<ImportAccess & { warned: string }> {
    const warnings: string[] = [];
    const uri = `jdbc:postgresql://${host}:${pair.source.port}/shop?user=mover&${query}`;
    const passwordsFile = write('passwords', `mover:${password}\napp:app`);
    const access = await readAccess(
      { uri, passwordsFile, databases: [], warn: (text) => warnings.push(text) },
      signal,
    );
    return { ...access, warned: warnings.join('\n') };
  }

  before(async () => {
    pair = await ImportPair.start();
    write('server.crt', cert);
    write('server.key', key);
    pair.psql(`ALTER SYSTEM SET ssl = on; ALTER ROLE app PASSWORD 'app'`, 'postgres');
    pair.psql('CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)');
  });
  beforeEach(async () => {
    await pair.ask('source', `ALTER ROLE mover PASSWORD 'm'`);
    await useMethods('scram-sha-256');
  });
  after(() => pair.stop());

  it("checks CA and name for ssl=true, or warns if this host's CAs do not vouch for the source", async () => {
    for (const others of [rootCertificates.slice(0, 1), rootCertificates])
      for (const [own, host, tls] of [
        [cert, 'localhost', 'verify-full'],
        [cert, '127.0.0.1', 'require'],
        ['', 'localhost', 'require'],
      ] as const) {
        process.env['SSL_CERT_FILE'] = write('bundle', [...others, own].join('\n'));
        const { source, obstacles, warned } = await read('ssl=true', { host });
        assert.deepEqual([source.tls, obstacles], [tls, []], warned);
        assert.match(warned, tls === 'require' ? /ssl=true.*is not verified/s : /^$/);
      }
  });

  for (const method of ['trust', 'password', 'md5'])
    it(`warns of the method ${method} at the start, and refuses it later`, async () => {
      const { source } = await read(BOUND);
      await pair.ask('source', `SET password_encryption = md5; ALTER ROLE mover PASSWORD 'm'`);
      await useMethods(method);
      // If this password were sent, the error would be that it is wrong.
      pair.login = { source, password: 'wrong' };
      pair.state = { ...COPIED, source };
      assert.match(
        await pair.run('switch').finally(() => (pair.state = undefined)),
        /^refused.*does not use channel binding/,
      );
      const access = await read(BOUND, { host: '127.0.0.1' });
      assert.match(access.warned, /without channel binding.*is not verified/s);
      pair.login = access;
      assert.match(await pair.run('check'), /^done/);
    });

  it('warns that channel binding needs TLS', async () => {
    assert.match(
      (await read('sslmode=disable&channel_binding=require')).warned,
      /needs TLS.*is not verified/s,
    );
  });

  it('keeps channel binding after a wrong reading of the password, and beside a role that needs none', async () => {
    await useMethods('scram-sha-256', 'trust');
    const { source, password, obstacles } = await read(BOUND, { password: '"m"' });
    assert.deepEqual([source.binding, password, obstacles], ['require', 'm', []]);
  });

  it("warns and goes on if the primary meets another method than the command's host", async () => {
    const access = await read(BOUND, { host: '127.0.0.1' });
    await useMethods('password');
    const warned = /^done.*without channel binding.*is not verified/s;
    pair.login = { source: access.source, password: access.password };
    pair.databases = [];
    assert.match(await pair.run('check'), warned);
    pair.login = access;
    assert.match(await pair.run('copy'), warned);
    assert.equal(await pair.trouble(), '');
    assert.match(await pair.run('switch', 'one-way', 'dry-run'), /^done/);
    assert.match(await pair.run('cancel'), /^cancelled/);
    pair.state = undefined;
  });

  it('lets each new primary try channel binding once, and never takes it from one that has had it', async (t) => {
    t.after(async () => {
      await useMethods('scram-sha-256');
      await pair.run('cancel');
      [pair.state, pair.member] = [undefined, 'pg01'];
    });
    const isBound = (): Promise<unknown> =>
      pair.ask('cluster', `SELECT subconninfo ~ 'channel_binding' FROM pg_subscription`);
    const status = (): string => importFindings(pair.state)[0]?.text ?? '';
    pair.login = await read(BOUND, { host: '127.0.0.1' });
    assert.match(await pair.run('copy'), /^done/);
    pair.member = 'pg02';
    await pair.trouble();

    // A login that fails for another reason decides nothing.
    pair.member = 'pg03';
    await useMethods('reject');
    assert.match(String(await pair.trouble()), /cannot reach/);
    assert.doesNotMatch(status(), /binding/);
    await useMethods('password');
    await pair.trouble();
    assert.equal(await isBound(), false);
    assert.match(status(), /without channel binding on pg03.*not verified/);
    pair.psql('INSERT INTO t VALUES (2)');
    assert.match(await pair.run('switch', 'one-way', 'dry-run'), /^done/);
    // With the same access, this is a copy that goes on after an interruption.
    assert.match(await pair.run('copy'), /^done/);

    for (const member of ['pg01', 'pg02']) {
      pair.member = member;
      assert.match(String(await pair.trouble()), /does not use channel binding/);
      assert.equal(await isBound(), true);
      assert.match(await pair.run('copy'), /^(refused|stopped).*does not use channel binding/s);
    }
  });

  it('copies and switches with channel binding', async () => {
    const access = await read(BOUND, { host: '127.0.0.1' });
    assert.match(access.warned, /^PgBouncer has no channel binding.*$/);
    pair.login = access;
    assert.match(await pair.run('copy'), /^done/);
    assert.match(
      String(await pair.ask('cluster', 'SELECT subconninfo FROM pg_subscription')),
      /channel_binding='require'/,
    );
    pair.assertEqualDumps();
    assert.match(await pair.run('switch', 'one-way'), /^done/);
  });
});
