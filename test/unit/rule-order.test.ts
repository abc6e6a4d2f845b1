import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { clusterSpec } from '../../src/adapters/etcd/stores/operations/operation-records.js';
import {
  limitedServices,
  serviceOf,
  withClusterHosts,
  withConfinement,
  withGeneralRules,
  withNetworks,
  withSecondLogin,
} from '../../src/adapters/postgres/databases/rules.js';
import { withoutRule } from '../../src/cli/operations/spec-edits.js';
import { arranged, hiddenRules } from '../../src/cli/rules/arrange.js';
import { requireNewHosts } from '../../src/cli/database/add.js';
import type { Context, Opened } from '../../src/cli/operations/request.js';
import { possiblyOld } from '../../src/cli/rules/change.js';
import { confirmsRules, hasCopied } from '../../src/cli/rules/confirm.js';
import { admitAppToImport } from '../../src/cli/rules/imported.js';
import { requireSameAccess } from '../../src/cli/rules/service-access.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { hasCode } from '../../src/domain/errors.js';
import { importStages } from '../../src/domain/operations/import.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { acceptsPassword, deciders } from '../../src/util/rules/evaluate.js';
import { readRule } from '../../src/util/rules/parse.js';
import { proxyOf } from '../fakes/proxies.js';
import { forAll, type Draw } from '../support/property.js';

const OWN_FILE = [
  'local all all peer',
  'hostssl replication replicator all scram-sha-256',
  'hostssl all all all scram-sha-256',
  'host all all 127.0.0.1/32 scram-sha-256',
  'hostnossl all all all reject',
];

const set = (before: readonly string[], ...added: string[]): readonly string[] =>
  arranged(before, [...before, ...added], 'added').rules;

/** @param login ROLE DATABASE ADDRESS, and `plain` without TLS */
function admits(rules: readonly string[], login: string, ownFile = OWN_FILE): boolean {
  const [user = '', database = '', address = '', plain] = login.split(' ');
  const all = [...rules, ...ownFile].map(readRule);
  const [rule] = deciders(all, { user, database, address, usesTls: !plain }, { isMember: () => false });
  return rule !== undefined && acceptsPassword(rule);
}

const NONE = { errors: [], warnings: [] };

describe('a rule from pgcm config set', () => {
  const store = withNetworks([], 'store', ['10.0.0.0/24'], ['10.1.0.1']);
  const machine = 'host store all 10.0.0.4/32 reject';
  const office = 'hostssl store +store_reader 192.0.2.0/24 scram-sha-256';

  it("takes effect beside a service's rules, and stays so when the network changes", () => {
    const rules = set(store, machine, office, 'host store all 10.1.0.1/32 reject');
    assert.deepEqual(hiddenRules(store, rules), NONE);
    for (const list of [rules, withNetworks(rules, 'store', ['10.0.0.0/16'], [])]) {
      const logins = [
        'app store 10.0.0.4',
        'app store 10.1.0.1',
        'app store 10.0.0.5',
        'reader store 192.0.2.9',
      ];
      assert.deepEqual(
        logins.map((one) => admits(list, `store_${one}`)),
        [false, false, true, true],
      );
    }
  });

  it('holds when a service later gets the network, or the host, that it refuses', () => {
    const rules = set(store, 'host store all 10.5.0.4/32 reject');
    for (const later of [
      withNetworks(rules, 'store', ['10.5.0.0/16'], []),
      withClusterHosts(rules, ['10.5.0.4'], false),
    ])
      assert.equal(admits(later, 'store_app store 10.5.0.4'), false);
  });

  it('precedes the rule to which it is an exception, and follows the one whose rest it covers', () => {
    for (const [stored, added, isFirst] of [
      ['hostssl all all 10.0.0.0/8 md5', 'host all intern all reject', true],
      ['hostssl shop ann 10.0.0.0/8 md5', 'host all all 10.0.0.4/32 reject', true],
      ['host all all 10.0.0.0/8 md5', 'hostnossl all all all reject', true],
      ['hostssl all all all md5', 'hostssl all ann all cert', true],
      ['host all ann all reject', 'hostssl shop ann 10.0.0.0/8 md5', true],
      ['hostssl shop ann 10.0.0.0/8 md5', 'host all ann all reject', false],
      ['hostssl app app all md5', 'host app app all reject', false],
      ['host all intern all reject', 'hostssl all all 10.0.0.0/8 md5', false],
      ['hostssl all,replication replicator,pgcm_proxy all md5', 'host all all 10.0.0.4/32 reject', false],
      ['hostssl shop ann 10.0.0.0/8 md5', 'host shop bob all reject', false],
    ] as const) {
      const rules = set([stored], added);
      assert.deepEqual(rules, isFirst ? [added, stored] : [stored, added]);
      assert.deepEqual(hiddenRules([stored], rules), NONE, added);
    }
  });

  it('keeps its place among the rules of the same command, and is an error if one of them hides it', () => {
    const both = ['hostssl all all 10.0.0.0/24 md5', 'host shop all 10.0.0.4/32 reject'];
    assert.deepEqual(set([], ...both), both);
    const [error = ''] = hiddenRules([], both).errors;
    assert.deepEqual(error.match(/(?<=")host.*?(?=")/g), both);
    assert.deepEqual(hiddenRules(both, [...both, 'host all bob all md5']), NONE);
    assert.equal(
      hiddenRules([], ['hostssl all ann all md5', 'host all all 10.0.0.4/32 reject']).warnings.length,
      1,
    );
  });

  it("returns before a service's rules when a playbook lists those first", () => {
    const played = (before: readonly string[]): readonly string[] =>
      arranged(before, [...before.filter((one) => serviceOf(readRule(one))), office, machine], 'ordered')
        .rules;
    const rules = played(store);
    assert.deepEqual(
      [admits(rules, 'store_app store 10.0.0.4'), admits(rules, 'store_reader store 192.0.2.9')],
      [false, true],
    );
    assert.deepEqual(played(rules), rules);
  });

  it('refuses IPv6 together with 0.0.0.0/0, unless a rule admits it', () => {
    for (const everywhere of ['0.0.0.0/0', '0.0.0.0 0.0.0.0']) {
      const rule = `host shop all ${everywhere} reject`;
      const rules = set([], rule, 'hostssl shop ann fd00::/64 md5');
      assert.deepEqual(
        ['ann shop fd00::1', 'ann shop fd01::1', 'bob shop fd00::1'].map((one) => admits(rules, one)),
        [true, false, false],
      );
      assert.deepEqual(arranged(rules, [rule, 'hostssl shop ann fd00::/64 md5'], 'ordered').rules, rules);
      assert.equal(withoutRule({ ...EMPTY_SPEC, hba: rules }, rule).hba.length, 1);
      assert.equal(set([], rule, 'host shop all ::/0 md5').length, 2);
      assert.equal(set([rule], 'host till all all md5').length, 2);
    }
  });

  it('gets md5 for the method password, and can be removed as it was typed', () => {
    const typed = 'hostssl password password 10.0.0.0 255.0.0.0 password # password';
    const hba = set([], typed);
    assert.deepEqual(hba, ['hostssl password password 10.0.0.0 255.0.0.0 md5 # password']);
    assert.deepEqual(withoutRule({ ...EMPTY_SPEC, hba }, typed).hba, []);
  });

  it('is no crash if PostgreSQL will refuse it', () => {
    for (const rule of [
      'host',
      'include_dir x',
      'host a b 0.0.0.0/x reject',
      'host a b ::2 1.2.3.4 md5',
      'host "a',
      'pgcm-sealed:AA==',
    ])
      assert.deepEqual(hiddenRules(store, set(store, rule)), NONE, rule);
  });
});

describe('a service without a network', () => {
  const confined = (rules: readonly string[], ownFile = OWN_FILE, name = 'shop'): readonly string[] =>
    withGeneralRules(withConfinement(rules, name, ownFile.map(readRule)));

  const randomRule = (draw: Draw): string =>
    [
      draw.one('host', 'hostssl', 'hostnossl'),
      draw.one('all', 'all', 'shop', 'payroll', 'shop,payroll'),
      draw.one('all', 'all', 'all', 'ann'),
      draw.one('all', '10.0.0.0/8', '10.0.0.0/24', '10.0.0.4/32', '::/0'),
      draw.one('reject', 'md5', 'scram-sha-256', 'ldap'),
    ].join(' ');

  it('enters its own database exactly as the general rules say, and no other, whenever those are added', () =>
    forAll(150, (draw) => {
      const ownFile = [...draw.many(3, () => randomRule(draw)), ...draw.one([], OWN_FILE)];
      const general = draw.many(6, () => randomRule(draw));
      const first = confined(confined(general.slice(0, 2), ownFile), ownFile, 'till');
      const rules = withGeneralRules([
        ...withSecondLogin(first, 'shop_app', 'shop_app_2'),
        ...general.slice(2),
      ]);
      assert.deepEqual([withGeneralRules(rules), limitedServices(rules)], [rules, []]);
      for (const role of ['shop_app', 'shop_app_2'])
        for (const origin of ['10.0.0.4', '10.0.0.5', '10.9.0.1', '127.0.0.1', 'fd00::1'].flatMap((one) => [
          one,
          `${one} plain`,
        ])) {
          const login = `${role} shop ${origin}`;
          assert.equal(admits(rules, login, ownFile), admits(general, login, ownFile), login);
          assert.equal(admits(rules, `${role} payroll ${origin}`, ownFile), false);
          assert.equal(
            admits(rules, `ann payroll ${origin}`, ownFile),
            admits(general, `ann payroll ${origin}`, ownFile),
          );
        }
    }));

  it('enters another database by a rule that names its role, also after a permit for all roles', () => {
    const wide = set(confined([]), 'hostssl all all 10.0.0.0/8 md5');
    const rules = set(wide, 'hostssl payroll shop_reader 10.0.0.0/24 md5');
    assert.deepEqual(hiddenRules(wide, rules), NONE);
    assert.deepEqual(
      ['reader', 'app'].map((role) => admits(rules, `shop_${role} payroll 10.0.0.4`)),
      [true, false],
    );
  });

  it('repeats no permit that the default rules make needless', () => {
    const networks = Array.from({ length: 100 }, (_, at) => `hostssl all all 10.20.${at}.0/24 scram-sha-256`);
    assert.equal(set(confined([]), ...networks).length, confined([]).length + networks.length);
  });

  it('replaces the rule of release 0.7.0, and gives way to a network', () => {
    const earlier = ['host app,postgres shop_owner,shop_app,shop_reader all reject'];
    assert.deepEqual(confined(earlier), confined([]));
    assert.deepEqual(
      withNetworks(confined([]), 'shop', ['10.0.0.0/8'], []),
      withNetworks([], 'shop', ['10.0.0.0/8'], []),
    );
  });
});

describe('pgcm database add', () => {
  const ROLES = ['shop_owner', 'shop_app', 'shop_reader'];
  const EARLIER = `host app,postgres ${ROLES.join()} all reject`;
  const staff = ['shop_app'];

  function add(
    before: readonly string[],
    { network = '', ownFile = OWN_FILE, isNew = false } = {},
  ): readonly string[] {
    const rules = ownFile.map(readRule).map(({ type, databases, users, address, netmask, method }, at) => ({
      ...{ type, address, netmask, method, line: at + 1, isInSpec: false },
      databases: [...databases],
      users: [...users],
    }));
    const after = withGeneralRules(
      network === '' ? withConfinement(before, 'shop', rules) : withNetworks(before, 'shop', [network], []),
    );
    requireSameAccess(
      { name: 'shop', newRoles: isNew ? ROLES : [], hasNetworks: network !== '', before, after },
      {
        rules,
        rulesFile: 'pg_hba.conf',
        roles: [],
        databases: [],
        names: { members: [['staff', staff]], matching: [['/^shop', ROLES]] },
      },
    );
    return after;
  }

  const refusal = (rule: string) => (error: unknown) =>
    hasCode(error, 'refused') && String(error).includes(rule);

  it('lets no role past a refusal that follows a permit for all', () => {
    for (const ban of ['host all shop_app all reject', 'host all +staff all reject'])
      for (const network of ['', '10.2.0.0/16'])
        assert.throws(
          () => add(['hostssl all all 10.1.0.0/16 scram-sha-256', ban], { network }),
          refusal(ban),
        );
  });

  it("keeps the administrator's exceptions when a service gets a network", () => {
    const exceptions = ['host all shop_reader all reject', 'hostssl billing +shop_app all scram-sha-256'];
    const rules = add(set(add([], { isNew: true }), ...exceptions), { network: '10.1.0.0/16' });
    const logins = ['reader shop 10.1.0.1', 'app billing 10.2.0.1', 'app shop 10.1.0.1', 'app shop 10.2.0.1'];
    assert.deepEqual(
      logins.map((one) => admits(rules, `shop_${one}`)),
      [false, true, true, false],
    );
  });

  it('opens a network against a refusal of everybody, but not against one of an address', () => {
    const [network, ban] = ['10.1.0.0/16', 'host all all 10.1.0.4/32 reject'];
    for (const before of [['host all all all reject'], set(add([]), 'host all all all reject')])
      assert.ok(admits(add(before, { network }), 'shop_app shop 10.1.0.1'));
    assert.throws(() => add([], { network, ownFile: [ban, ...OWN_FILE] }), refusal('line 1 '));
    assert.equal(admits(add([ban], { network }), 'shop_app shop 10.1.0.4'), false);
  });

  it("does not overrule what the primary's own file says about an existing role", () => {
    for (const rule of [
      'hostssl all +staff all md5',
      'hostssl all /^shop all md5',
      'hostssl all all all ldap',
      'hostssl all all all cert',
    ])
      assert.throws(() => add([EARLIER], { ownFile: [rule] }), refusal('line 1 '), rule);
    const ownFile = ['host all +staff all reject', ...OWN_FILE];
    assert.throws(() => add([EARLIER], { ownFile }), refusal('line 1 '));
    assert.doesNotThrow(() => add(set([EARLIER], 'host all +staff all reject'), { ownFile }));
    assert.deepEqual(add([EARLIER], { ownFile: ['host all +others all reject', ...OWN_FILE] }), add([]));
  });

  it("follows an edit of the primary's own file in both directions", () => {
    const narrow = add([], { ownFile: ['hostssl all all 10.0.0.0/8 md5'], isNew: true });
    assert.deepEqual(add(add(narrow), { ownFile: ['hostssl all all 10.0.0.0/8 md5'] }), narrow);
  });

  it('refuses, or leaves each login of an existing role to its database as it was, and opens no other', async () => {
    const randomRule = (draw: Draw): string =>
      [
        draw.one('host', 'hostssl', 'hostnossl'),
        draw.one('all', 'all', 'shop', 'postgres'),
        draw.one('all', 'all', 'ann', 'shop_app', '+shop_reader', '+staff', '+others'),
        draw.one('all', '10.0.0.0/8', '10.0.0.0/24', '10.0.0.4/32', '::/0'),
        draw.one('reject', 'md5', 'scram-sha-256', 'ldap'),
      ].join(' ');
    const facts = { isMember: (role: string, group: string) => group === 'staff' && staff.includes(role) };
    const outcomes = new Set<string>();
    await forAll(300, (draw) => {
      const ownFile = [...draw.many(2, () => randomRule(draw)), ...draw.one([], OWN_FILE)];
      const before = [EARLIER, ...draw.many(4, () => randomRule(draw))];
      let after: readonly string[];
      try {
        after = add(before, { ownFile });
      } catch (error) {
        assert.ok(hasCode(error, 'refused'));
        outcomes.add('refused');
        return;
      }
      outcomes.add('stored');
      for (const user of ROLES)
        for (const address of ['10.0.0.4', '10.0.0.5', '10.9.0.1', '11.0.0.1', '127.0.0.1', 'fd00::1'])
          for (const usesTls of [true, false]) {
            const outcome = (rules: readonly string[], database: string): string => {
              const login = { user, database, address, usesTls };
              const [rule] = deciders([...rules, ...ownFile].map(readRule), login, facts);
              return rule !== undefined && acceptsPassword(rule) ? 'password' : (rule?.method ?? 'reject');
            };
            assert.equal(outcome(after, 'shop'), outcome(before, 'shop'));
            assert.equal(outcome(after, 'postgres'), 'reject');
          }
    });
    assert.equal(outcomes.size, 2);
  });

  it('writes no rules without a network while a host runs release 0.7.0', () => {
    const [fresh, rules] = [proxyOf('pg01', { clientCopy: { mode: 'told' } }), add([])];
    assert.throws(() => requireNewHosts([fresh, proxyOf('pg02')], [], rules), refusal('pg02'));
    assert.doesNotThrow(() => requireNewHosts([fresh, proxyOf('pg02')], rules, rules));
    assert.doesNotThrow(() => requireNewHosts([fresh], [], rules));
  });
});

it('a host counts as upgraded only while its proxy shows it', () => {
  const proxies = [proxyOf('pg01.example', { clientCopy: { mode: 'told' } }), proxyOf('old')];
  const seen = ['pg01.example', 'old', 'down'].map((id) => ({
    id,
    host: id,
    since: '',
    member: id.split('.')[0],
  }));
  assert.deepEqual(possiblyOld(proxies, seen, [{ name: 'pg01' }, { name: 'pg02' }]), ['old', 'down', 'pg02']);
});

it('only a proxy that is told of changes, and whose PgBouncers check rules, confirms them', () => {
  const confirms = (mode: string | undefined, value: string): boolean =>
    confirmsRules({
      clientCopy: mode && { mode },
      pools: { template: [{ name: 'auth_type', value }] },
    } as unknown as ProxyState);
  assert.deepEqual(
    [
      confirms('told', 'hba'),
      confirms('told', 'md5'),
      ...['rounds', 'none', undefined].map((mode) => confirms(mode, 'hba')),
    ],
    [true, false, false, false, false],
  );
});

it('an import goes on with a note if this host cannot check the rules for app', async () => {
  const notes: string[] = [];
  const context = {
    signal: new AbortController().signal,
    stderr: { write: (text: string) => notes.push(text) },
  };
  const opened = { coordination: { read: () => Promise.resolve({ imported: { stage: importStages[0] } }) } };
  const status = await admitAppToImport(context as unknown as Context, opened as unknown as Opened, () =>
    Promise.reject(new Error('EACCES')),
  );
  assert.deepEqual([status, notes.length], [0, 1]);
});

it('a spec holds 300 services with a network and eight hosts', () => {
  const hosts = Array.from({ length: 8 }, (_, at) => `192.168.100.${101 + at}`);
  const names = Array.from({ length: 300 }, (_, at) => `customer-area-${at}`);
  const hba = names.reduce<readonly string[]>(
    (rules, name) => withNetworks(rules, name, ['10.1.0.0/16'], hosts),
    [],
  );
  const stored = Buffer.from(clusterSpec.stored({ ...EMPTY_SPEC, hba }));
  assert.ok(stored.length < 600_000);
  assert.equal(limitedServices(clusterSpec.parse(stored, 'spec').hba).length, 300);
});

it('a command takes only the confirmation of the last change, and waits a round for a proxy that gives none', () => {
  const has = (clientCopy: ProxyState['clientCopy'], waited = 0): boolean =>
    hasCopied({ clientCopy } as ProxyState, { change: '8', waited }, (_proxy, hadRound) => hadRound);
  assert.deepEqual(
    [has({ mode: 'told', change: '8' }), has({ mode: 'told', change: '9' }, 60_000), has({ mode: 'none' })],
    [true, false, true],
  );
  assert.deepEqual(
    [has(undefined), has(undefined, 6_000), has({ mode: 'rounds', error: 'no' }, 6_000)],
    [false, true, false],
  );
});
