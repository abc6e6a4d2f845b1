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

  /** The name localhost counts as a member's. */
  const readByAddress = (): Promise<ImportAccess> =>
    read(`${BOUND}&sslrootcert=${write('ca', cert)}`, { host: '127.0.0.1' });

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
    process.env['SSL_CERT_FILE'] = write('bundle', cert);
  });
  after(() => pair.stop());

  it("checks CA and name for ssl=true and for channel binding, or refuses if this host's CAs do not vouch for the source", async () => {
    for (const others of [rootCertificates.slice(0, 1), rootCertificates])
      for (const query of ['ssl=true', BOUND]) {
        process.env['SSL_CERT_FILE'] = write('bundle', [...others, cert].join('\n'));
        const { source, obstacles, warned } = await read(query);
        assert.deepEqual([source.tls, obstacles, warned], ['verify-full', [], '']);
        await assert.rejects(read(query, { host: '127.0.0.1' }), /demands a verified source/);
        write('bundle', others.join('\n'));
        await assert.rejects(read(query), /demands a verified source/);
      }
  });

  for (const method of ['trust', 'password', 'md5'])
    it(`refuses the method ${method}, at the start and later`, async () => {
      await pair.ask('source', `SET password_encryption = md5; ALTER ROLE mover PASSWORD 'm'`);
      await useMethods(method);
      // If this password were sent, the error would be that it is wrong.
      pair.login = await read(BOUND, { password: 'wrong' });
      const refused = /^refused.*does not use channel binding/;
      assert.match(await pair.run('copy'), refused);
      pair.state = { ...COPIED, source: pair.login.source };
      assert.match(await pair.run('switch').finally(() => (pair.state = undefined)), refused);
    });

  it('keeps channel binding after a wrong reading of the password, and beside a role that needs none', async () => {
    await useMethods('scram-sha-256', 'trust');
    const { source, password, obstacles } = await read(BOUND, { password: '"m"' });
    assert.deepEqual([source.binding, password, obstacles], ['require', 'm', []]);
  });

  it('keeps channel binding on a new primary, unless release 0.6.0 has exempted that', async (t) => {
    t.after(async () => {
      await useMethods('scram-sha-256');
      await pair.run('cancel');
      [pair.state, pair.member] = [undefined, 'pg01'];
    });
    pair.login = await readByAddress();
    assert.match(await pair.run('copy'), /^done/);
    pair.member = 'pg02';
    await useMethods('password');
    assert.match(String(await pair.trouble()), /does not use channel binding/);
    assert.match(await pair.run('copy'), /^(refused|stopped).*does not use channel binding/s);
    assert.equal(
      await pair.ask('cluster', `SELECT subconninfo ~ 'channel_binding' FROM pg_subscription`),
      true,
    );

    pair.state = { ...(pair.state ?? assert.fail()), unboundMembers: ['pg02'] };
    assert.match(importFindings(pair.state)[0]?.text ?? '', /without channel binding on pg02/);
    assert.match(await pair.run('cancel'), /^cancelled/);
  });

  it('copies and switches with channel binding', async () => {
    const access = await readByAddress();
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
