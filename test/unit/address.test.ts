import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { canonicalHost, hostAndPort, hostIn, parseAddress, quote } from '../../src/domain/address.js';
import { hasCode, describeError } from '../../src/domain/errors.js';
import { ipv6Assignments } from '../../src/util/net/own-addresses.js';

it('a host and a port are joined and split again', () => {
  for (const host of ['pg01', '10.0.0.1', 'fd00::1', '::1'])
    for (const scheme of ['', 'https://']) assert.equal(hostIn(scheme + hostAndPort(host, 8080)), host);
  assert.deepEqual([hostAndPort('fd00::1', 1), hostAndPort('[fd00::1]', 1)], ['[fd00::1]:1', '[fd00::1]:1']);
});

it('an IPv6 address gets one spelling, and other hosts keep theirs', () => {
  for (const text of ['FD00:0:0:0:0:0:0:1', '[fd00::0001]']) assert.equal(canonicalHost(text), 'fd00::1');
  for (const text of ['', 'PG01', 'db:5432', '10.0.0.010', '[fd00::1]:80'])
    assert.equal(canonicalHost(text), text);
});

it("the kernel's table of IPv6 addresses shows which are temporary", () => {
  const table =
    'fd000000000000000000000000000001 02 40 00 80     eth0\n' +
    '20010db800000000a1b2c3d4e5f60718 10a 40 00 01 enp0s31f6\n';
  assert.deepEqual(ipv6Assignments(table), [
    { address: 'fd00::1', device: 'eth0', isTemporary: false },
    { address: '2001:db8::a1b2:c3d4:e5f6:718', device: 'enp0s31f6', isTemporary: true },
  ]);
});

describe('reading an IP address', () => {
  for (const [text, address] of [
    ['10.0.0.1', '10.0.0.1'],
    ['127.0.0.1', '127.0.0.1'],
    ['223.255.255.255', '223.255.255.255'],
    ['2001:DB8:0:0:0:0:0:1', '2001:db8::1'],
    ['::1', '::1'],
    ['fd00::10.0.0.1', 'fd00::a00:1'],
  ] as const) {
    it(`${text} is read as ${address}`, () => assert.equal(parseAddress(text), address));
  }

  for (const [text, reason] of [
    ['', /empty/],
    ['pg01', /neither/],
    ['10.0.0.1\n', /neither/],
    ['10.0.0.1 port=1', /neither/],
    [' 10.0.0.1', /neither/],
    ['10.0.0.1:5432', /neither/],
    ['10.0.0', /neither/],
    ['10.0.0.256', /larger than 255/],
    ['010.0.0.1', /leading zero/],
    ['0.0.0.0', /no host/],
    ['0.1.2.3', /no host/],
    ['224.0.0.1', /multicast/],
    ['239.255.255.255', /multicast/],
    ['240.0.0.1', /no host/],
    ['255.255.255.255', /no host/],
    ['::', /unspecified/],
    ['0:0::0', /unspecified/],
    ['ff02::1', /multicast/],
    ['FF02::1', /multicast/],
    ['fe80::1', /link-local/],
    ['fe80::1%eth0', /neither/],
    ['::ffff:10.0.0.1', /IPv4-mapped IPv6/],
    ['[::1]', /neither/],
    ['::1]:5432/[', /neither/],
    ['1:2:3', /neither/],
    ['1'.repeat(1_000_000), /too long/],
  ] as const) {
    it(`${JSON.stringify(text.slice(0, 30))} is refused`, () => {
      assert.throws(
        () => parseAddress(text),
        (error) => hasCode(error, 'bad-address') && reason.test(error.message) && error.message.length < 200,
      );
    });
  }
});

describe('quoting of untrusted text', () => {
  it('escapes all control characters, even those that JSON.stringify does not escape', () => {
    const quoted = quote('a\u0000b\nc\u007fd\u009be\u001b[31m');
    assert.equal(quoted, '"a\\u0000b\\nc\\u007fd\\u009be\\u001b[31m"');
    assert.equal(JSON.parse(quoted), 'a\u0000b\nc\u007fd\u009be\u001b[31m');
  });

  it('shortens a long text, and shows its original length', () => {
    assert.equal(quote('x'.repeat(100), 5), '"xxxxx... (100 characters)"');
  });

  it('the error message for an invalid address escapes control characters', () => {
    assert.throws(
      () => parseAddress('a\u009bb'),
      (error) => !/[\u007f-\u009f]/.test(describeError(error)),
    );
  });
});
