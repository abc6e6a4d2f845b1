import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { admissionBy, bouncerRules, type BouncerClient } from '../../src/adapters/pgbouncer/hba.js';
import { lockout, unknownNames, type ParsedRule } from '../../src/adapters/postgres/settings/check-rules.js';
import { refusesMore, unservedRules } from '../../src/cli/rules/unserved.js';
import { parseAddress } from '../../src/domain/address.js';
import { usersIn } from '../../src/domain/routing/client-names.js';
import { containerNetworksIn } from '../../src/util/net/container-networks.js';
import { withConfinedApp } from '../../src/setup/programs/confined-app.js';
import { OPEN_CLIENTS, withRequiredTls } from '../../src/setup/programs/required-tls.js';
import { acceptsPassword, mayAdmit } from '../../src/util/rules/evaluate.js';
import { forAll } from '../support/property.js';
import { readRule } from '../../src/util/rules/parse.js';

const docker = { address: '172.17.0.0', netmask: '255.255.0.0' };

const around = { aliases: new Map<string, string>(), interfaces: [] };
const usersOf = (...names: string[]) => ({
  admin: 'pgbouncer',
  roles: names.map((name) => ({ name, secret: 'x' })),
});

describe("PgBouncer's rules in a new cluster", () => {
  const own = withRequiredTls(withConfinedApp(OPEN_CLIENTS, '\n'), '\n')
    .split('\n')
    .filter((line) => !line.startsWith('#'));
  const siteOf = (...first: string[]) => ({ rules: [...first, ...own].map(readRule), caller: '10.0.0.4' });
  const places = [null, '127.0.0.1', '::1', '10.0.0.9', 'fd00::9'];

  it('admit only the listed roles, and app only to its own database', () => {
    const admits = admissionBy(siteOf(), usersOf('app', 'app_2', 'ann'), around);
    for (const address of places) {
      const enters = (role: string): string[] =>
        ['app', 'postgres'].filter((database) => admits({ role, database, address, usesTls: true }));
      assert.deepEqual(['app', 'app_2', 'ann', 'gone'].map(enters), [
        ['app'],
        ['app'],
        ['app', 'postgres'],
        [],
      ]);
      assert.equal(admits({ role: 'gone', database: 'pgbouncer', address, usesTls: true }), false);
    }
  });

  it('decide as the long form would, however they are shortened', () =>
    forAll(60, (draw) => {
      const address = (): string =>
        draw.one(`10.${draw.int(0, 3)}.${draw.int(0, 3)}.1`, `fd00:${draw.int(0, 7)}::1`);
      const network = (): string => `${address()}/${draw.one(15, 23, 24, 32, 32)}`;
      const start = (): string => `${draw.one('host', 'hostssl')} ${draw.one('all', 'shop')}`;
      const single = (): string =>
        `${start()} ${draw.one('all', 'all', 'ann')} ${draw.one('all', network())} ${draw.one('reject', 'reject', 'md5')}`;
      const lead = start();
      const series = Array.from({ length: 24 }, () => `${lead} all ${network()} md5`);
      const rules = [...draw.many(2, single), ...series, ...draw.many(3, single)].map(readRule);
      const admits = admissionBy({ rules }, usersOf('ann', 'bob'), around);
      for (let left = 100; left > 0; left -= 1) {
        const login = { database: draw.one('shop', 'till'), address: address(), usesTls: draw.bool() };
        const role = draw.one('ann', 'bob', 'gone');
        assert.equal(
          admits({ ...login, role }),
          role !== 'gone' && mayAdmit(rules, { ...login, user: role }, acceptsPassword),
        );
      }
    }));

  it('do not repeat 3,000 roles for each of 400 networks', () => {
    const users = usersOf('app', ...Array.from({ length: 3_000 }, (_, at) => `tenant${at}`));
    const networks = Array.from(
      { length: 400 },
      (_, at) => `hostssl all all 10.${20 + (at >> 8)}.${at % 256}.0/24 md5`,
    );
    const site = siteOf('host all tenant1 10.20.0.4/32 reject', ...networks);
    assert.ok(bouncerRules(site, users, around).length < 500_000);
    assert.ok(bouncerRules(siteOf(...networks, 'host all all all reject'), users, around).length < 500_000);
    const admits = admissionBy(site, users, around);
    assert.deepEqual(
      ['tenant1', 'tenant2', 'app'].map((role) =>
        admits({ role, database: 'shop', address: '10.20.0.4', usesTls: true }),
      ),
      [false, true, true],
    );
  });
});

it('a demand for TLS locks pgcm out only where it logs in without TLS', () => {
  const rules = [
    'hostnossl all all all reject',
    'hostssl all +humans all pam',
    'hostssl all all all md5',
  ].map((text, at) => ({
    ...readRule(text),
    databases: ['all'],
    users: [...readRule(text).users],
    line: at + 1,
    options: [],
    error: '',
  }));
  const lineFor = (usesTls: boolean | undefined, groups: string[] = []): number | undefined =>
    lockout(rules, {
      local: { user: 'postgres', password: undefined },
      remote: [{ user: 'pgcm_proxy', database: 'postgres', address: '10.0.0.4', usesTls }],
      groups: new Map([['pgcm_proxy', groups]]),
    })?.line;
  assert.deepEqual(
    [lineFor(true), lineFor(false), lineFor(undefined), lineFor(true, ['humans'])],
    [undefined, 1, 1, 2],
  );
});

describe('a container on an application host', () => {
  const rule = (text: string) => readRule(text.replace(' ', ' all ann '));
  const admits = (rules: readonly string[], client: Partial<BouncerClient> = {}): boolean =>
    admissionBy({ rules: rules.map(rule), caller: '10.0.0.4' }, usersOf('ann'), {
      ...around,
      containers: [docker],
    })({
      role: 'ann',
      database: 'shop',
      address: '172.17.0.2',
      usesTls: false,
      ...client,
    });

  it('needs no TLS, unlike a client on another host', () => {
    const rules = ['hostssl all md5', 'hostnossl all reject'];
    assert.deepEqual([admits(rules), admits(rules, { address: '172.18.0.2' })], [true, false]);
  });

  it('counts as its host', () => {
    assert.equal(admits(['hostssl 10.0.0.0/24 md5', 'host all reject']), true);
    assert.equal(admits(['hostssl 10.0.0.0/30 md5', 'host all reject']), false);
    assert.equal(admits(['hostssl 10.0.0.0/24 md5', 'host 0.0.0.0/0 reject']), true);
  });

  it('obeys a rule for its own address first', () => {
    for (const network of ['172.16.0.0/12', '172.17.0.2/32'])
      assert.equal(admits(['hostssl 10.0.0.0/24 md5', `host ${network} reject`]), false);
    assert.equal(admits(['hostssl 10.0.0.0/24 md5', 'host 172.17.0.3/32 reject']), true);
  });

  it('gets past no refusal of its host with a permit for its own address', () => {
    const own = 'host 172.17.0.0/16 md5';
    for (const network of ['all', '0.0.0.0/0', '10.0.0.4/32']) {
      assert.equal(admits([`host ${network} reject`, own]), false, network);
      assert.equal(admits([own, `host ${network} reject`]), false, network);
    }
    assert.equal(
      admits([own, 'hostssl 10.0.0.4/32 md5', 'host 172.16.0.0/12 reject', 'host all reject']),
      true,
    );
  });

  it('is left to PostgreSQL where only that can tell whether a rule covers the host', () => {
    assert.equal(admits(['hostssl app1.example md5', 'host all reject']), true);
  });
});

it('pgcm update-setup knows that a role with an md5 hash fails a rule for SCRAM', () => {
  const listed = usersIn(`"ann" "SCRAM-SHA-256$4096:a$b:c"\n"bob" "md5${'0'.repeat(32)}"\n`);
  const roles = ['ann', 'bob'];
  const admitted = (method: string): readonly string[] => {
    const site = { rules: [readRule(`host all all all ${method}`)] };
    const admits = admissionBy(site, { admin: 'pgbouncer', roles: listed }, around);
    return roles.filter((role) => admits({ role, database: 'shop', address: '10.0.0.9', usesTls: true }));
  };
  assert.deepEqual([admitted('scram-sha-256'), admitted('md5')], [['ann'], roles]);
});

describe("the networks of a host's containers", () => {
  const hex = (address: string): string =>
    new Uint32Array(Uint8Array.from(address.split('.').map(Number)).buffer)[0]?.toString(16) ?? '';
  const route = (device: string, address: string, netmask: string, gateway = '0.0.0.0'): string =>
    `${[device, hex(address), hex(gateway), 1, 0, 0, 0, hex(netmask), 0, 0, 0].join('\t')}\n`;

  it('are those of its bridges that lead nowhere else, once it listens on one', () => {
    const ports = { veth: 'veth', card: undefined, vxlan: 'vxlan', tap: 'tun', uplink: 'veth' };
    const links = JSON.stringify([
      { ifname: 'docker0', linkinfo: { info_kind: 'bridge' } },
      ...Object.entries(ports).flatMap(([port, kind]) => [
        { ifname: `br-${port}`, linkinfo: { info_kind: 'bridge' } },
        { ifname: port, master: `br-${port}`, linkinfo: { info_kind: kind } },
      ]),
    ]);
    const routes = [
      route('docker0', docker.address, docker.netmask),
      ...Object.keys(ports).map((port, at) => route(`br-${port}`, `10.${at}.0.0`, '255.255.255.0')),
      route('br-uplink', '0.0.0.0', '0.0.0.0', '10.4.0.254'),
      route('eth0', '10.9.0.0', '255.255.255.0'),
    ];
    const table = `Iface\n${routes.join('')}`;
    assert.deepEqual(containerNetworksIn(table, links, ['172.17.0.1']), [
      docker,
      { address: '10.0.0.0', netmask: '255.255.255.0' },
    ]);
    assert.deepEqual(containerNetworksIn(table, links, ['10.1.0.1', '10.9.0.1']), []);
  });
});

describe('a change of the rules needs PgBouncers that check them', () => {
  const [office, lab] = ['hostssl shop ann 192.0.2.0/24 md5', 'host shop ann 10.1.0.0/16 md5'];
  const rest = 'host all ann all reject';

  it('if it adds a refusal, or takes a permit from above one', () => {
    for (const rule of [rest, 'hostssl all ann all ldap', 'hostssl all ann all md5 clientcert=verify-ca'])
      assert.equal(refusesMore([office], [office, rule]), true, rule);
    assert.equal(refusesMore([office, lab, rest], [lab, rest]), true);
    assert.equal(refusesMore([office, rest], [rest, office]), true);
  });

  it('but not to prepare the clients for pgcm update-setup, or to undo that', () => {
    assert.equal(refusesMore([office, rest], [lab, office, rest]), false);
    assert.equal(refusesMore([office, rest, lab], [office, rest]), false);
    assert.equal(refusesMore([office, rest], []), false);
    assert.equal(refusesMore([], ['local all ann peer', 'host replication all all reject']), false);
  });
});

describe('what pgcm config says about rules', () => {
  const members = [1, 2].map((at) => ({ name: `pg0${at}`, address: parseAddress(`10.0.0.${at}`) }));
  const about = (...rules: string[]): string => unservedRules(rules, members).join('\n');

  it('is nothing if the endpoints can serve them', () => {
    const rules = [
      'hostssl shop, till "a b",+staff 10.0.0.0 255.255.255.0 scram-sha-256 # ldap',
      'hostssl shop ann 2001:db8::/32 md5',
      'host replication copier backup.example ldap',
      'host all "a b",+staff all reject',
    ];
    assert.equal(about(...rules), '');
  });

  it('names each one that they cannot serve, without its options', () => {
    const rules = [
      'hostssl all +staff all ldap',
      'hostssl all ann 10.1.0.0/16 md5',
      'hostgssenc all ann all trust',
      'host all bob .example.com reject',
      'host all bob office.example.com md5',
      'local all bob peer',
      'host all bob ::1/128 md5',
      'host all carl 10.2.0.0/16 trust',
      'host all dora 10.2.0.0/16 password',
    ];
    const options = ['ldapbindpasswd="a secret"', 'clientcert=verify-ca'];
    const said = unservedRules(
      rules.map((rule, at) => `${rule} ${options[at] ?? ''}`),
      members,
    );
    assert.deepEqual(
      said.map((one) => /"(.*)"/.exec(one)?.[1]),
      rules,
    );
  });

  it("names the members from which PostgreSQL would refuse an admitted client's PgBouncer", () => {
    const [office, rest] = ['hostssl shop ann 192.0.2.0/24 md5', 'host all ann all reject'];
    assert.match(about(office, rest), /192\.0\.2\.0.* pg01, pg02\./);
    assert.match(about(office, 'hostssl shop ann 10.0.0.1/32 md5', rest), /192\.0\.2\.0.* of pg02\./);
    assert.equal(about(office, 'hostssl shop ann 10.0.0.0/30 md5', rest), '');
  });

  it('is no crash for a rule that PostgreSQL will refuse', () => {
    for (const rule of [
      'host',
      'host a b 10.0.0.0/x md5',
      'host a b 10.0.0.0/99 md5',
      'host a b ::2 1.2.3.4 md5',
      'host "a',
    ])
      assert.doesNotThrow(() => about('host a b 10.1.0.0/16 md5', rule), rule);
  });

  it('names each role and database that does not exist', () => {
    const rule = (databases: string[], users: string[]): ParsedRule => ({
      ...{ line: 1, type: 'host', address: 'all', netmask: '', method: 'reject', options: [], error: '' },
      databases,
      users,
    });
    const known = { roles: ['ann', 'staff'], databases: ['shop'] };
    assert.deepEqual(
      unknownNames([rule(['all', 'sameuser', 'shop', '/^s'], ['all', 'ann', '+staff'])], known),
      [],
    );
    assert.equal(unknownNames([rule(['shop'], ['/^a'])], { ...known, has_patterns: false }).length, 1);
    const many = Array.from({ length: 20 }, (_, at) => `visitor${at}`);
    const said = unknownNames([rule(['shpo'], ['+stuff', ...many])], known);
    assert.deepEqual(said.join().match(/(?<=")\w+(?=")/g), ['stuff', ...many, 'shpo']);
    assert.ok(said.every((one) => one.length <= 200));
  });
});
