import assert from 'node:assert/strict';
import { readFileSync, statSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { basename, dirname, relative } from 'node:path';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import { z } from 'zod';
import { UsageError } from '../../src/config/load.js';
import { flagNames } from '../../src/config/options.js';
import { linesOfKeys, withList, withText } from '../../src/config/toml-text.js';
import { parseEndpoints } from '../../src/adapters/etcd/client/endpoint.js';
import { editConfig } from '../../src/setup/programs/config-edit.js';
import { withEndpoints } from '../../src/setup/programs/configuration.js';
import { parseStored } from '../../src/setup/stored-file.js';
import { load, problemsOf, temporaryFile } from '../support/config.js';
import { forAll, type Draw } from '../support/property.js';

const problem = async (toml: string): Promise<string> => (await problemsOf({ toml })).join('\n');

/** One option of each kind, with the ways to write the same value. */
const SPELLINGS: Readonly<Record<string, readonly string[]>> = {
  'etcd-timeout': ['"5s"', "'5s'", '"5000ms"', '"""5s"""'],
  'etcd-namespace': ['"/grün # ]"', "'/grün # ]'", '"/gr\\u00fcn # ]"', "'''\n/grün # ]'''"],
  'pgbouncer-port': ['[1, 2]', '"1,2"', '"1 2"', '[\n  1, # one\n  "2",\n]'],
  'route-allow': ['["10.0.0.0/8"]', '"10.0.0.0/8"', "[ # ours\n'10.0.0.0/8' ]"],
  'no-rejoin': ['true', '"true"'],
  'postgres-data-dir': ['"/srv/data"', '"/srv/data/"', '"//srv/./data//"'],
};

/** A valid file with these statements, in a random layout. */
function savedToml(draw: Draw, statements: readonly (readonly [string, string])[], end = ''): string {
  const blank = (): string => draw.one('', ' ', '\t', '  ');
  const comment = (): string => draw.one('', '# etcd-endpoints = ["old"]', "# it's [", '#"""');
  const lines = draw.shuffled(statements).map(([name, value]) => {
    const key = draw.one(name, `"${name}"`, `'${name}'`);
    return `${comment()}\n${blank()}${key}${blank()}=${blank()}${value}${blank()}${comment()}`;
  });
  return (lines.join('\n') + draw.one(end, `${end}\n`)).replaceAll('\n', draw.one('\n', '\r\n'));
}

const anySpelling = (draw: Draw): (readonly [string, string])[] =>
  Object.entries(SPELLINGS).map(([name, values]) => [name, draw.one(...values)]);

describe('a configuration file as people save it', () => {
  it('gives the same options in every layout', async () => {
    const options = async (toml: string): Promise<unknown> => ({
      ...(await load({ toml, command: 'leave' })).config,
      'config-file': '',
    });
    const clean = await options(
      Object.entries(SPELLINGS)
        .map(([name, [value]]) => `${name} = ${value}\n`)
        .join(''),
    );
    await forAll(100, async (draw) => {
      const toml = draw.one('', '\uFEFF') + savedToml(draw, anySpelling(draw));
      assert.deepEqual(await options(draw.bool() ? toml : toml.replace(/\r?\n/g, '\r')), clean);
    });
  });

  it('is accepted, or refused with its name, however it is damaged', async () => {
    const pieces = [
      '"',
      "'",
      '[',
      ']',
      '{',
      '.',
      '=',
      '\n',
      '\\',
      '\0',
      '\u00a0',
      '1979-05-27',
      '9'.repeat(30),
      'nan',
    ];
    await forAll(400, async (draw) => {
      const toml = draw.damaged(savedToml(draw, anySpelling(draw)), pieces);
      for (const text of await problemsOf({ toml })) assert.match(text, /FILE|^pgbouncer-/);
    });
  });

  it('no value of any option ends in another error than a usage error', async () => {
    const values = [
      '""',
      '" "',
      '0',
      '-1',
      'inf',
      '[]',
      '[[]]',
      '[{}]',
      '{}',
      '{ a = 1 }',
      '00:00:00',
      'true',
      '"a\\u0000"',
    ];
    await forAll(300, async (draw) => {
      const name = draw.one(...flagNames, 'output');
      const text = draw.text(5, [...':/.[]@%,= \\'.split(''), '010', '99999', 'a', 'ü', 'http://']);
      const given =
        draw.bool() || name === 'output'
          ? { toml: `${name} = ${draw.one(...values)}` }
          : { flags: { [name]: text } };
      await load(given).catch((error: unknown) => assert.ok(error instanceof UsageError, String(error)));
    });
  });

  it('says what is wrong with a line that was written as in another kind of file', async () => {
    const mistakes = {
      'etcd-timeout = 5s # long': /FILE:1:\d+: .*the quotes are missing: write etcd-timeout = "5s"$/,
      'member-address = 10.0.0.1': /the quotes are missing: write member-address = "10.0.0.1"$/,
      'etcd-endpoints = [a:1, b:2]': /write etcd-endpoints = \["a:1", "b:2"\]$/,
      'api-insecure = True': /write api-insecure = true$/,
      'api-insecure = yes': /api-insecure is true or false$/,
      'etcd-password = hunter2':
        /TOML: the value of etcd-password needs quotes, unless it is a plain number$/,
      'etcd-timeout = \u201c5s\u201d': /typographic quotes/,
      'etcd-timeout\u00a0= "5s"': /invisible character \(U\+00A0\)/,
      'etcd-timeout: "5s"': /with = instead of a colon/,
      '; a comment': /a comment must begin with #/,
      'etcd-timeout = "5s" // long': /a comment must begin with #/,
      'etcd-password = "a\\qb"': /write each backslash twice/,
    };
    for (const [toml, expected] of Object.entries(mistakes)) assert.match(await problem(toml), expected);
    const wide = temporaryFile(Buffer.from('\uFEFFa = 1', 'utf16le'));
    assert.match(
      (await problemsOf({ flags: { 'config-file': wide } })).join(),
      /FILE: is not UTF-8 text, but UTF-16/,
    );
  });

  it('refuses a file beyond a limit, and names the limit', async () => {
    const keys = (count: number): string => Array.from({ length: count }, (_, at) => `k${at} = 1\n`).join('');
    assert.match(await problem(keys(20_000)), /^config-file FILE: has more than 1000 options/);
    assert.equal((await problemsOf({ toml: keys(1_000) })).length, 1_000);
    for (const deep of [
      `${'a.'.repeat(100_000)}a = 1`,
      `[${'a.'.repeat(100_000)}a]`,
      `a = ${'['.repeat(100_000)}`,
    ])
      assert.match(await problem(deep), /^config-file FILE.* nested more than 20 levels deep/);
    assert.match(await problem(`pgbouncer-port = [${'1,'.repeat(20_000)}]`), /more than 10000 values/);
    assert.match(await problem(`pgbouncer-port = "${'1,'.repeat(20_000)}"`), /more than 1000 values/);
    assert.ok((await problem(`${'a'.repeat(500_000)} = 1`)).length < 200);
    const huge = temporaryFile('');
    truncateSync(huge, 1_024 ** 3);
    for (const name of ['config-file', 'etcd-password-file', 'etcd-tls-ca']) {
      const problems = await problemsOf({ command: 'history', flags: { [name]: huge } });
      assert.match(problems.join(), /FILE: is larger than 1?6?MB/);
    }
  });
});

describe('values as people write them', () => {
  it('refuses an address that would lead to another host', async () => {
    for (const toml of [
      'etcd-endpoints = "10.0.0.010:2379"',
      'etcd-endpoints = "https://010.0.0.1"',
      'patroni-urls = "http://10.0.0.020:8008"',
      'failover-api-endpoints = "10.0.0.011:8080"',
      'bind-address = "127.0.0.010:8080"',
      'http-address = "127.0.0.010"',
      'via = "10.0.0.010"',
    ])
      assert.match(await problem(toml), /^FILE:1: .*leading zero: write \d\d instead of 0\d\d$/);
    assert.throws(() => parseEndpoints(['10.0.0.010:2379'], undefined), /leading zeros/);
    assert.equal(parseEndpoints(['10.0.0.001:2379'], undefined)[0]?.url, 'http://10.0.0.1:2379');
    assert.match(await problem('etcd-endpoints = "2379"'), /only a number/);
    assert.match(await problem('etcd-endpoints = "etcd1;etcd2"'), /is not one host name or address/);
    assert.match(await problem('http-address = "9100"'), /only a port: write 127.0.0.1:9100, or :9100/);
    assert.match(await problem('http-address = "OFF"'), /write off/);
  });

  it('keeps a folder with a space in one piece', async () => {
    const folders = async (text: string): Promise<unknown> =>
      (await load({ flags: { 'pgbouncer-socket-dir': text } })).config['pgbouncer-socket-dir'];
    assert.deepEqual(await folders('/srv/my sockets'), ['/srv/my sockets']);
    assert.deepEqual(await folders(' /a b  /c , /d'), ['/a b', '/c', '/d']);
    assert.deepEqual(await folders('host1 host2'), ['host1', 'host2']);
  });

  it('accepts a duration of 0 without quotes', async () => {
    assert.equal(
      (await load({ toml: 'pause-expiry = 0\nallow-endless-pause = true' })).config['pause-expiry'],
      0,
    );
    assert.match(await problem('etcd-timeout = 0'), /too short/);
  });

  it('makes paths absolute, but leaves a host name in place of a socket folder', async () => {
    const flags = { 'postgres-data-dir': 'data/', 'postgres-socket-dir': 'localhost' };
    const { config } = await load({ command: 'create', flags });
    assert.equal(config['postgres-data-dir'], `${process.cwd()}/data`);
    assert.equal(config['postgres-socket-dir'], 'localhost');
    assert.equal(config['postgres-bin-dir'], '');
  });

  it('refuses to overwrite a template, however its path is written', async () => {
    const template = temporaryFile('');
    symlinkSync(template, `${template}.link`);
    for (const ini of [
      template,
      `${template}.link`,
      `${dirname(template)}//${basename(template)}`,
      relative('.', template),
    ]) {
      const flags = { 'pgbouncer-config-template-file': template, 'pgbouncer-config-file': ini };
      assert.match((await problemsOf({ flags })).join(), /would overwrite the template FILE/);
    }
  });

  it('warns about blanks, quotes and lists in another syntax, and uses the value as it is', async () => {
    const doubts = {
      PGCM_ETCD_NAMESPACE: ['"/site"', /is enclosed in quotes/],
      PGCM_POSTGRES_USER: ['pgcm ', /"pgcm " ends with a blank/],
      PGCM_POSTGRES_PASSWORD: [' hunter2', /PASSWORD: the value begins with a blank/],
      PGCM_POSTGRES_DATA_DIR: ['~/data', /expands neither ~ nor variables/],
      PGCM_PGBOUNCER_SOCKET_DIR: ['/a;/b', /is one value of this list/],
      PGCM_ETCD_ENDPOINTS: ['10.0.1:2379', /fewer than four numbers/],
      pgcm_etcd_timeout: ['1s', /has no effect, did you mean PGCM_ETCD_TIMEOUT/],
    } as const;
    for (const [name, [value, expected]] of Object.entries(doubts))
      assert.match((await load({ env: { [name]: value } })).warnings.join(), expected);
    assert.equal((await load({ env: { PGCM_POSTGRES_USER: 'pgcm ' } })).config['postgres-user'], 'pgcm ');
  });

  it('reads a password file in every encoding, and warns about a blank without showing the password', async () => {
    const read = async (content: string | Buffer): Promise<readonly string[]> => {
      const flags = { 'postgres-password-file': temporaryFile(content) };
      const { config, warnings } = await load({ command: 'adopt', flags });
      return [config['postgres-password'], ...warnings.map((text) => text.replace(/^.*: its/, 'its'))];
    };
    for (const content of ['grün', '\uFEFFgrün\r\n', 'grün\r', Buffer.from('\uFEFFgrün\r\n', 'utf16le')])
      assert.deepEqual(await read(content), ['grün']);
    assert.deepEqual(await read('a \n'), [
      'a ',
      'its first line ends with a blank: pgcm uses it as part of the value',
    ]);
    assert.match((await read('# for etcd\nsecret\n'))[1] ?? '', /looks like a comment/);
  });

  it('names a damaged file of the installation, without its content', () => {
    const schema = z.object({ port: z.number() });
    assert.throws(
      () => parseStored(schema, '{"secret', '/f'),
      /: cannot use \/f on \S+: it is not valid JSON\. /,
    );
    assert.throws(() => parseStored(schema, '{}', '/f'), /cannot use \/f on .*port is missing or invalid/);
    assert.deepEqual(parseStored(schema, '\uFEFF{"port":1}\r\n', '/f'), { port: 1 });
  });
});

describe('changing one option of a configuration file', () => {
  const TABLE = '\n[[output]]\netcd-endpoints = ["other"]\nvip = "other"';
  const HOSTS = ['a:1', 'b:1', 'c:1', 'd:1'];

  it('replaces a list in any layout, and keeps every other byte and every comment', async () => {
    await forAll(1_000, (draw) => {
      const some = (): string[] => draw.shuffled(HOSTS).slice(0, draw.int(1, 4));
      const gap = (): string => draw.one('', ' ', '\n', '\n  ', ' # note, "x" ]\n');
      const items = some().map((host) => gap() + draw.one(`"${host}"`, `'${host}'`) + gap());
      const old = draw.one(`[${items.join(',')}${draw.one('', ',')}${gap()}]`, '"a:1, b:1"', '[\n]');
      const frame = savedToml(draw, [...anySpelling(draw), ['etcd-endpoints', '@']], draw.one('', TABLE));
      const [before = '', after = ''] = frame.split('@');
      const text = before + (frame.includes('\r') ? old.replaceAll('\n', '\r\n') : old) + after;
      const wanted = some();
      const changed = withList(text, 'etcd-endpoints', wanted);
      assert.ok(changed.startsWith(before) && changed.endsWith(after));
      assert.deepEqual([parse(changed)['etcd-endpoints']].flat().toSorted(), wanted.toSorted());
      assert.equal(changed.split('# note').length, text.split('# note').length);
      assert.equal(/(?<!\r)\n/.test(changed), !frame.includes('\r'));
      assert.equal(withList(changed, 'etcd-endpoints', wanted), changed);
    });
  });

  it('keeps one value on each line', () => {
    const text = 'etcd-endpoints = [\n\t"a:1", # rack 1\n\t"b:1",\n\t"c:1" # rack 3\n]\n';
    const expected = 'etcd-endpoints = [\n\t"a:1", # rack 1\n\t"c:1", # rack 3\n\t"d:1",\n]\n';
    assert.equal(withEndpoints(text, ['a:1', 'c:1', 'd:1']), expected);
  });

  it('adds, changes and removes a text', async () => {
    await forAll(200, (draw) => {
      const text = savedToml(draw, anySpelling(draw), draw.one('', TABLE));
      const changed = withText(withText(text, 'vip', 'one'), 'vip', 'two');
      assert.deepEqual({ ...parse(changed) }, { ...parse(text), vip: 'two' });
      assert.equal(withText(changed, 'vip', undefined).trimEnd(), text.trimEnd());
    });
    assert.equal(withText('vip="a" # ours\r\n', 'vip', 'b'), 'vip="b" # ours\r\n');
  });

  it('finds the line of a key, also after a text that looks like that key', () => {
    assert.deepEqual([...linesOfKeys('a = """\nb = 1\n"""\r\nb = 2\n[[c.d]]\na = 3')], [['a', 1], ['b', 4], ['c', 5]]); // oxfmt-ignore
  });

  it('keeps the byte order mark, the mode and a symbolic link', async () => {
    const file = temporaryFile('\uFEFFetcd-endpoints = ["a:1"]\r\n', 0o640);
    symlinkSync(file, `${file}.link`);
    const write = (path: string, content: string | Buffer, { mode }: { mode: number }): Promise<boolean> => {
      assert.deepEqual([path, mode], [file, statSync(file).mode & 0o777]);
      writeFileSync(path, content);
      return Promise.resolve(true);
    };
    const edit = (): Promise<boolean> =>
      editConfig({ write }, (text) => withEndpoints(text, ['b:1']), `${file}.link`);
    assert.deepEqual([await edit(), await edit()], [true, false]);
    assert.equal(readFileSync(file, 'utf8'), '\uFEFFetcd-endpoints = ["b:1"]\r\n');
  });
});
