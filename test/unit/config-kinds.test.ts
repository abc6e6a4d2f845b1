import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import {
  boolean,
  choice,
  duration,
  durationOr,
  integer,
  list,
  port,
  secret,
  text,
  tomlString,
  type Kind,
} from '../../src/config/kinds.js';
import {
  bindAddress,
  etcdEndpoint,
  hostPort,
  httpAddress,
  httpPlace,
  patroniUrl,
} from '../../src/config/network-kinds.js';

function reads<T>(kind: Kind<T>, from: string, value: T): void {
  assert.deepEqual(kind.read(from), { ok: true, value });
  const toml = parse(`key = ${kind.toToml(value)}`)['key'];
  assert.deepEqual(
    kind.readToml(toml),
    { ok: true, value },
    `this TOML value must be read back unchanged: ${kind.toToml(value)}`,
  );
  assert.deepEqual(kind.read(kind.toText(value)), { ok: true, value });
}

function refuses(kind: Kind<unknown>, from: string, why: RegExp): void {
  const reading = kind.read(from);
  assert.ok(!reading.ok, `${JSON.stringify(from)} must be refused, but was accepted`);
  assert.match(reading.why, why);
  assert.doesNotMatch(reading.why, /\p{Cc}/u);
}

function refusesToml(kind: Kind<unknown>, toml: unknown, why: RegExp): void {
  const reading = kind.readToml(toml);
  assert.ok(!reading.ok, `${JSON.stringify(toml)} must be refused in TOML, but was accepted`);
  assert.match(reading.why, why);
}

describe('the types of option values', () => {
  it('a duration is accepted if it has a unit and is between 1 ms and 24 days', () => {
    reads(duration(), '500ms', 500);
    reads(duration(), '1m0s', 60_000);
    reads(duration('allowed'), '0', 0);
    refuses(duration(), '0', /too short: the shortest duration is 1ms/);
    refuses(duration('allowed'), '1us', /too short/);
    refuses(duration(), '5', /the unit is missing, did you mean 5s\?/);
    refuses(duration(), '-5s', /not a duration/);
    refuses(duration(), '', /not a duration/);
    refuses(duration(), 'a\u001bb', /"a\\u001bb" is not a duration/);
    // The limit is 24 days, because a Node.js timer fires immediately if its delay is 2^31 ms (24.8 days) or longer.
    reads(duration(), '576h', 24 * 86_400_000);
    refuses(duration(), '577h', /too long: the longest duration is 576h0m0s/);
    refusesToml(duration(), 5, /5 has no unit, did you mean "5s"\?/);
    refusesToml(duration(), true, /expected a duration between quotes, found a boolean/);
  });

  it('some options accept either a duration or a keyword such as "auto"', () => {
    const kind = durationOr('auto');
    reads(kind, 'auto', 'auto');
    reads(kind, '45s', 45_000);
    reads(kind, '0s', 0);
    refuses(kind, 'automatic', /automatic/);
    refusesToml(kind, 5, /5 has no unit/);
  });

  it('an integer is a whole number, and a port is a whole number between 1 and 65535', () => {
    reads(integer(0, 10), '7', 7);
    assert.deepEqual(port().readToml('6432'), { ok: true, value: 6432 });
    assert.deepEqual(port().readToml(6432), { ok: true, value: 6432 });
    for (const wrong of ['', '1.5', '0x10', '1e3', ' 1', 'x']) refuses(port(), wrong, /not a whole number/);
    for (const wrong of ['0', '65536', '-1']) refuses(port(), wrong, /not between 1 and 65535/);
    refusesToml(port(), 1.5, /not a whole number/);
    refusesToml(port(), [1], /found an array/);
  });

  it('a boolean is true or false, and a choice is one of the listed words', () => {
    reads(boolean(), 'true', true);
    reads(boolean(), 'false', false);
    refuses(boolean(), 'yes', /neither true nor false/);
    refusesToml(boolean(), 1, /found a number/);
    reads(choice('a', 'b'), 'b', 'b');
    refuses(choice('a', 'b'), 'c', /"c" is not one of a, b/);
  });

  it('a list has at least one value, and its values are separated by spaces or commas', () => {
    reads(list(port()), '6432 6433, 6434', [6432, 6433, 6434]);
    assert.deepEqual(list(port()).readToml('6432'), { ok: true, value: [6432] });
    assert.deepEqual(list(port()).readToml(6432), { ok: true, value: [6432] });
    assert.deepEqual(list(port()).readToml(['6432', 6433]), { ok: true, value: [6432, 6433] });
    const inFolder = list(text({ empty: 'refused' }));
    assert.deepEqual(inFolder.readToml(['/a b']), { ok: true, value: ['/a b'] });
    refuses(list(port()), ' , ', /at least one/);
    refusesToml(list(port()), [], /at least one/);
    refuses(list(port()), 'x,1,0', /"x" is not a whole number; .*"0" is not between/);
    refuses(list(port(), { distinct: true }), '1,2,1', /"1" is given twice/);
  });

  it('text and secret values must not contain control characters, and errors never show a secret', () => {
    reads(text({ empty: 'allowed' }), '', '');
    reads(text({ empty: 'refused' }), 'ä "quoted" \\', 'ä "quoted" \\');
    refuses(text({ empty: 'refused' }), '', /must not be empty/);
    refuses(text({ empty: 'allowed' }), 'a\nb', /control character/);
    assert.deepEqual(secret().read('päss wort'), { ok: true, value: 'päss wort' });
    const refused = secret().read('hunter2\n');
    assert.ok(!refused.ok && !refused.why.includes('hunter2'));
    const number = secret().readToml(1_234_567);
    assert.ok(!number.ok && !number.why.includes('1234567'));
  });

  it('a host and its port are written as host:port, and an IPv6 address needs brackets', () => {
    for (const good of ['pg01:8080', '10.0.0.1:1', '[2001:db8::1]:65535', 'a-b.c_d:80'])
      reads(hostPort(), good, good);
    refuses(hostPort(), 'pg01', /not HOST:PORT/);
    refuses(hostPort(), ':8080', /the host is missing/);
    refuses(hostPort(), 'pg01:0', /between 1 and 65535/);
    refuses(hostPort(), 'pg01:65536', /between 1 and 65535/);
    refuses(hostPort(), '2001:db8::1', /with brackets and a port/);
    refuses(hostPort(), '2001:db8::1:8080', /with brackets and a port/);
    refuses(hostPort(), '[pg01]:8080', /not an IPv6 address/);
    refuses(hostPort(), 'http://pg01:8080', /neither a host name/);
    refusesToml(hostPort(), 8080, /found a number/);
    refusesToml(hostPort(), 'pg01', /not HOST:PORT/);
    reads(bindAddress(), ':8080', ':8080');
    reads(bindAddress(), '127.0.0.1:0', '127.0.0.1:0');
  });

  it('an http address is a host, a port, a host with a port, or "off"', () => {
    const good = [
      'off',
      '127.0.0.1',
      '10.0.0.1:9100',
      '::1',
      '[::1]',
      '[::1]:9100',
      ':9100',
      'pg01',
      '127.0.0.1:0',
    ];
    for (const text of good) reads(httpAddress(), text, text);
    refuses(httpAddress(), '', /empty/);
    refuses(httpAddress(), '127.0.0.1:', /not HOST:PORT/);
    refuses(httpAddress(), '127.0.0.1:70000', /between 0 and 65535/);
    refuses(httpAddress(), 'http://127.0.0.1', /^"http:\/\/127.0.0.1" is not HOST:PORT/);
    refuses(httpAddress(), '[nonsense]', /the text in brackets is not an IPv6 address/);
  });

  it('an http address without a port gets the default port of the daemon', () => {
    assert.deepEqual(httpPlace('127.0.0.1', 'supervise'), { host: '127.0.0.1', port: 8_632 });
    assert.deepEqual(httpPlace('127.0.0.1', 'proxy'), { host: '127.0.0.1', port: 8_633 });
    assert.deepEqual(httpPlace('pg01:9100', 'proxy'), { host: 'pg01', port: 9_100 });
    assert.deepEqual(httpPlace('::1', 'proxy'), { host: '::1', port: 8_633 });
    assert.deepEqual(httpPlace('[::1]', 'proxy'), { host: '::1', port: 8_633 });
    assert.deepEqual(httpPlace('[::1]:9100', 'proxy'), { host: '::1', port: 9_100 });
    assert.deepEqual(httpPlace(':9100', 'supervise'), { host: undefined, port: 9_100 });
    assert.equal(httpPlace('off', 'supervise'), undefined);
  });

  it('an etcd endpoint contains nothing except http:// or https://, a host and a port', () => {
    for (const good of ['http://127.0.0.1:2379', 'https://etcd1:2379', 'etcd1:2379', 'http://[::1]:2379/']) {
      reads(etcdEndpoint(), good, good);
    }
    refuses(etcdEndpoint(), 'ftp://x', /neither http nor https/);
    refuses(etcdEndpoint(), 'http://x:1/v3', /write only the scheme, the host and the port/);
    refuses(etcdEndpoint(), 'http://x:99999', /not a URL/);
    const reading = etcdEndpoint().read('http://root:hunter2@x:2379');
    assert.ok(!reading.ok && !reading.why.includes('hunter2') && reading.why.includes('etcd-user'));
  });

  it('the address of the REST API of Patroni is a URL with a port and without a path', () => {
    for (const good of ['http://10.0.0.1:8008', 'https://pg01:8008/', 'http://[::1]:80']) {
      reads(patroniUrl(), good, good);
    }
    refuses(patroniUrl(), 'http://pg01', /has no port: write http:\/\/pg01:8008/);
    refuses(patroniUrl(), 'pg01:8008', /neither http nor https/);
    refuses(patroniUrl(), 'http://pg01:8008/patroni', /write only the scheme, the host and the port/);
    refuses(patroniUrl(), 'http://u:p@pg01:8008', /use patroni-user and patroni-password-file/);
  });

  it('TOML strings can contain any text', () => {
    const all = Array.from({ length: 0x250 }, (_, at) => String.fromCharCode(at)).join('');
    assert.equal(parse(`key = ${tomlString(all)}`)['key'], all);
  });
});
