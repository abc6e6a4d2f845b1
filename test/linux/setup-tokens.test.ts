import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, beforeEach, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { newAuthority, newKey, publicKeyOf } from '../../src/setup/certificates/certificates.js';
import { isFrom, parseToken, proofOf, Tokens, withToken } from '../../src/setup/join/tokens.js';
import { useFiles } from '../../src/config/files.js';

const main = join(import.meta.dirname, '../../src/main.js');
const hour = 3_600_000;
const { signal } = new AbortController();

describe('tokens for new hosts', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-tokens-'));
  const { cert } = await newAuthority(signal);
  const tokens = new Tokens(folder);
  after(() => rmSync(folder, { recursive: true }));
  beforeEach(() => readdirSync(folder).forEach((name) => rmSync(join(folder, name))));

  const refused = (work: Promise<void>, why: RegExp): Promise<void> =>
    assert.rejects(work, (error) => hasCode(error, 'forbidden') && why.test(error.message));
  const host = (publicKey: string, kind: 'database' | 'app' = 'database'): Parameters<Tokens['use']>[1] => ({
    kind,
    publicKey,
  });

  it('a token begins with a letter, because pgcm join would read a leading hyphen as an option', async () => {
    for (let made = 0; made < 40; made += 1) {
      assert.match(await tokens.create(cert, { kind: 'database', hosts: 1 }, 0), /^[A-Za-z]/);
    }
  });

  it('a token admits the given number of hosts. A host that tries again does not count twice', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'database', hosts: 2 }, 0));
    const key = newKey();
    const pg02 = { ...host(publicKeyOf(key)), proof: proofOf(token, key) };
    await tokens.use(token, pg02, 1);
    await tokens.use(token, pg02, 2);
    await tokens.use(token, host('app1', 'app'), 3);
    await refused(tokens.use(token, host('pg03'), 4), /2 hosts have joined/);
    await tokens.use(token, pg02, 5);
  });

  it('a used token does not admit a host that has only the public key of the first', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'database', hosts: 1 }, 0));
    const key = newKey();
    const first = host(publicKeyOf(key));
    await tokens.use(token, { ...first, proof: proofOf(token, key) }, 1);
    for (const proof of [undefined, '', '?', proofOf(token, newKey()), proofOf({ id: '00' }, key)])
      await refused(tokens.use(token, { ...first, proof }, 2), /allows no more/);
  });

  it('the printed command passes the token through a pipe', async () => {
    const token = await tokens.create(cert, { kind: 'app', hosts: 1 }, 0);
    const reader = `import { useFiles } from '${import.meta.resolve('../../src/config/files.js')}';
      const values = { token: '', 'token-file': process.argv.at(-1) };
      const found = await useFiles({ values, origins: new Map() }, 'join', new AbortController().signal);
      console.log(JSON.stringify([values.token, found.problems, found.warnings]));`;
    const command = withToken(token, '"$0" --input-type=module --eval "$1" --');
    const { stdout } = spawnSync('sh', ['-c', command, process.execPath, reader], { encoding: 'utf8' });
    assert.deepEqual(JSON.parse(stdout), [`${token}\n`, [], []]);
  });

  it('pgcm overwrites a token among its arguments', async () => {
    const token = await tokens.create(cert, { kind: 'app', hosts: 1 }, 0);
    for (const flag of [['--token', token], [`--token=${token}`]]) {
      const child = spawn(process.execPath, [main, 'join', '--help', ...flag], { stdio: 'ignore' });
      const exited = once(child, 'exit');
      let seen = token;
      // Without a pause, Node.js cannot reap the child, whose arguments are empty once it has ended.
      while (seen.includes(token)) seen = readFileSync(`/proc/${child.pid}/cmdline`, 'utf8');
      assert.match(seen, /^pgcm join --help --token.\*\*\*/);
      assert.deepEqual(await exited, [0, null]);
    }
  });

  it('admits several hosts that ask at the same moment, but not more than the token allows', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'database', hosts: 2 }, 0));
    const asked = ['pg02', 'pg03', 'pg04'].map((name) => tokens.use(token, host(name), 1));
    const results = await Promise.allSettled(asked);
    assert.deepEqual(
      results.map(({ status }) => status),
      ['fulfilled', 'fulfilled', 'rejected'],
    );
  });

  it('admits no host until its use of the token is flushed to the disk', async (t) => {
    const token = parseToken(await tokens.create(cert, { kind: 'database', hosts: 1 }, 0));
    const file = await open(join(folder, token.id));
    await file.close();
    t.mock.method(Object.getPrototypeOf(file) as FileHandle, 'sync', () => Promise.reject(new Error('EIO')));
    await assert.rejects(tokens.use(token, host('pg02'), 1), /EIO/);
  });

  it('a token expires after an hour, and creating a new token deletes the expired one', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'database', hosts: 5 }, 0));
    await tokens.use(token, host('pg02'), hour);
    await refused(tokens.use(token, host('pg02'), hour + 1), /expired/);
    await tokens.create(cert, { kind: 'database', hosts: 5 }, hour + 1);
    assert.equal(readdirSync(folder).length, 1);
  });

  it('a wrong secret and an unknown token get the same answer', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'database', hosts: 5 }, 0));
    const other = parseToken(await tokens.create(cert, { kind: 'database', hosts: 5 }, 0));
    await refused(
      tokens.use({ id: token.id, secret: other.secret }, host('x'), 1),
      /wrong, or it has expired/,
    );
    await refused(tokens.use({ id: '00', secret: other.secret }, host('x'), 1), /wrong, or it has expired/);
    await refused(tokens.use({ id: '../x', secret: other.secret }, host('x'), 1), /wrong, or it has expired/);
  });

  it('a token for application hosts does not admit a database host', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'app', hosts: 5 }, 0));
    await refused(tokens.use(token, host('pg02'), 1), /only for application hosts/);
    await tokens.use(token, host('app1', 'app'), 2);
  });

  it('a token file without a format still works, and keeps the fields of a later release', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'app', hosts: 5 }, 0));
    const file = join(folder, token.id);
    const read = (): Record<string, unknown> =>
      JSON.parse(readFileSync(file, 'utf8')) as Record<string, unknown>;
    const { format, ...fields } = read();
    assert.equal(format, 1);
    writeFileSync(file, JSON.stringify({ ...fields, later: 7 }));
    await tokens.use(token, host('app1', 'app'), 1);
    assert.deepEqual([read()['format'], read()['later']], [1, 7]);
  });

  it('a token file of a newer format is neither used nor deleted', async () => {
    const token = parseToken(await tokens.create(cert, { kind: 'app', hosts: 5 }, 0));
    const file = join(folder, token.id);
    writeFileSync(file, '{"format":2}');
    await assert.rejects(tokens.use(token, host('app1', 'app'), 1), /Upgrade pgcm/);
    await tokens.create(cert, { kind: 'app', hosts: 5 }, hour + 1);
    assert.equal(readFileSync(file, 'utf8'), '{"format":2}');
  });

  it('the secret of a token is not stored in the token file', async () => {
    const { id, secret } = parseToken(await tokens.create(cert, { kind: 'database', hosts: 5 }, 0));
    assert.ok(!readFileSync(join(folder, id), 'utf8').includes(secret));
  });

  it('finds the token in a file as people save it, and does not choose between two', async () => {
    const create = (): Promise<string> => tokens.create(cert, { kind: 'database', hosts: 5 }, 0);
    const [token, other] = [await create(), await create()];
    const command = `pgcm join ${'h'.repeat(token.length)} --token ${token} --app`;
    const read = async (text: string): Promise<unknown> => {
      const values = { token: '', 'token-file': join(folder, 'saved') };
      writeFileSync(values['token-file'], text, { mode: 0o600 });
      assert.deepEqual(await useFiles({ values, origins: new Map() }, 'join', signal), {
        problems: [],
        warnings: [],
        isDenied: false,
      });
      return parseToken(values.token);
    };
    for (const text of [
      `${token} \r\n`,
      `\n\t"${token}"`,
      `${command}\n`,
      withToken(token, `pgcm join ${'h'.repeat(token.length)}`),
      `# expired: ${other}\n${token}`,
      `${token}\n${other}`,
      JSON.stringify({ token, command }),
    ])
      assert.deepEqual(await read(text), parseToken(token), text);
    await assert.rejects(read(`${command}\npgcm join pg01 --token ${other}`), /several tokens/);
  });

  it('a token identifies its cluster, and a truncated token is refused', async () => {
    const text = await tokens.create(cert, { kind: 'database', hosts: 5 }, 0);
    assert.ok(isFrom(parseToken(text), cert));
    assert.ok(!isFrom(parseToken(text), (await newAuthority(signal)).cert));
    for (const bad of ['', text.slice(1), `${text}AAAA`, `${text.slice(1)} `]) {
      assert.throws(() => parseToken(bad), /not a complete token/);
    }
  });
});
