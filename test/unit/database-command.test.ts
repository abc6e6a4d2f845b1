import assert from 'node:assert/strict';
import { chmodSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import {
  limitedServices,
  networksOfService,
  withClusterHosts,
  withNetworks,
  withSecondLogin,
} from '../../src/adapters/postgres/databases/rules.js';
import { planRotation } from '../../src/adapters/postgres/databases/plans.js';
import type { SurveyedRole } from '../../src/adapters/postgres/databases/survey.js';
import { run } from '../../src/cli/database/database.js';
import { ignoresRules, requireRuleChecks } from '../../src/cli/database/hosts.js';
import { requireSameRules } from '../../src/cli/database/same-rules.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import type { CommandContext } from '../../src/cli/context.js';
import { appendPasswords } from '../../src/util/files/password-file.js';
import { announce } from '../../src/cli/database/results.js';
import { answerDatabaseOrder } from '../../src/daemons/supervise/databases.js';
import { whyNoServiceName } from '../../src/domain/cluster/services.js';

const ROLES = 'shop_owner,shop_app,shop_reader';
const BROAD = 'hostssl all all all scram-sha-256';
const admitting = (from: string, roles = ROLES): string => `hostssl shop ${roles} ${from} scram-sha-256`;

describe('the rules of a service', () => {
  const limited = withNetworks([BROAD], 'shop', ['10.1.0.0/16'], ['10.1.0.7', '10.0.0.4', '10.0.0.4']);

  it('come before a broader rule, and admit the hosts outside of the network', () => {
    assert.deepEqual(limited, [
      admitting('10.1.0.0/16'),
      admitting('10.0.0.4 255.255.255.255'),
      `host all ${ROLES} all reject`,
      BROAD,
    ]);
    assert.deepEqual(
      [limitedServices(limited), networksOfService(limited, 'shop')],
      [['shop'], ['10.1.0.0/16']],
    );
  });

  it('come after the refusal of an address, unless a rule before that would hide them', () => {
    const [blocked, other] = ['host all all 10.1.2.3/32 reject', 'hostssl app app all scram-sha-256'];
    const placeAmong = (...rules: string[]): number =>
      withNetworks(rules, 'shop', ['10.1.0.0/16'], []).indexOf(admitting('10.1.0.0/16'));
    assert.equal(placeAmong(blocked, BROAD), 1);
    assert.equal(placeAmong(other, blocked, 'host all all all reject'), 2);
    assert.equal(placeAmong(...withNetworks([blocked], 'shop2', ['10.2.0.0/16'], []).toReversed()), 3);
    assert.equal(placeAmong(BROAD, blocked), 0);
    assert.equal(placeAmong('hostssl shop +staff all scram-sha-256', blocked), 0);
    assert.equal(placeAmong('host all all 0.0.0.0/0 reject'), 0);
  });

  it('keep their place, their second logins and a host that is down, when the network changes', () => {
    const first = 'host all all 10.1.2.3/32 reject';
    const rotated = [first, ...withSecondLogin(limited, 'shop_app', 'shop_app_2')];
    assert.deepEqual(withNetworks(rotated, 'shop', ['10.1.0.0/16'], []), rotated);
    const moved = withNetworks(rotated, 'shop', ['fd00::/8'], []);
    assert.deepEqual(moved, rotated.with(1, admitting('fd00::/8', `${ROLES},shop_app_2`)));
  });

  it('cover the second logins from a rotation that found no rule', () => {
    const logins = ['shop_app_2', 'till_app_2'];
    const rules = withNetworks([BROAD], 'shop', ['10.1.0.0/16'], ['10.0.0.4'], logins);
    assert.deepEqual(rules, withSecondLogin(limited, 'shop_app', 'shop_app_2'));
    assert.deepEqual(withNetworks(rules, 'shop', ['10.1.0.0/16'], [], logins), rules);
  });

  it('follow the hosts, but drop one only if all others are known', () => {
    const joined = withClusterHosts(limited, ['10.0.0.5'], false);
    assert.deepEqual(joined, limited.toSpliced(2, 0, admitting('10.0.0.5 255.255.255.255')));
    assert.deepEqual(withClusterHosts(joined, [], false), joined);
    assert.deepEqual(withClusterHosts(joined, ['10.0.0.4', '10.1.0.7'], true), limited);
  });

  it('replace the list of closed databases that release 0.7.0 has written', () => {
    const closed = [`host app,"all","My ""db""" ${ROLES} all reject`, BROAD];
    assert.deepEqual(withClusterHosts(closed, ['10.0.0.4'], true), closed);
    assert.deepEqual(withNetworks(closed, 'shop', ['10.1.0.0/16'], ['10.0.0.4']), limited);
  });

  it('name a second login wherever they name the role, and nowhere else', () => {
    const others = ['host app apple all reject', 'host all +app all reject', 'host all app_2,app all reject'];
    assert.deepEqual(withSecondLogin(others, 'app', 'app_2'), others);
    assert.deepEqual(withSecondLogin(['host  app  x, "app"  all  reject # app'], 'app', 'app_2'), [
      'host  app  x, "app",app_2  all  reject # app',
    ]);
  });
});

describe('a limit to a network', () => {
  const reporting = (value: string): Pick<ProxyState, 'pools'> => ({
    pools: { lacks: [], template: [{ name: 'auth_type', value }] },
  });

  it('does not hold on a PgBouncer that checks only passwords, even if its host has its own role', () => {
    const types = ['scram-sha-256', 'md5', 'hba', 'cert'];
    for (const state of ['shared', 'own'] as const)
      assert.deepEqual(
        types.filter((type) => ignoresRules({ state }, reporting(type))),
        ['scram-sha-256', 'md5'],
      );
  });

  it('holds on a host that is down, or has 0.6.0, only after pgcm update-setup', () => {
    for (const proxy of [undefined, {}])
      assert.deepEqual(
        [ignoresRules({ state: 'shared' }, proxy), ignoresRules({ state: 'own' }, proxy)],
        [true, false],
      );
  });

  it('is refused if it is empty, as from an unset variable', async () => {
    const config = { network: [], 'cluster-manager': 'pacemaker' };
    const context = { words: ['add', 'shop'], flags: new Map([['network', ['']]]), config };
    await assert.rejects(run(context as unknown as CommandContext<'database'>), {
      code: 'usage',
      message: /--network/,
    });
  });

  it('is refused while it would not hold on a host', () => {
    const closed = { name: 'pg01', ignoresRules: false };
    requireRuleChecks([closed]);
    assert.throws(() => requireRuleChecks([closed, { name: 'pg02', ignoresRules: true }]), {
      code: 'refused',
      message: /^(?!.*pg01).*pg02/,
    });
  });
});

describe('a rotation', () => {
  const role = { name: 'ann', madeAs: null, logsIn: true, isSystem: false, isExpired: false } as SurveyedRole;
  const check = (...texts: readonly string[]): void => {
    const rules = texts.map((text, at) => {
      const [type = '', users = '', method = ''] = text.split(' ');
      const origin = { address: 'all', netmask: '', isInSpec: false };
      return { line: at + 1, type, databases: ['all'], users: users.split(','), method, ...origin };
    });
    requireSameRules(
      planRotation('ann', [role]),
      { rules, rulesFile: 'pg_hba.conf', databases: [] },
      () => true,
    );
  };

  it('is refused if the new login would need only a password where the role needs more', () => {
    for (const method of ['cert', 'ldap', 'gss', 'reject'])
      assert.throws(() => check(`hostssl ann ${method}`, 'hostssl all scram-sha-256'), { code: 'refused' });
    assert.throws(() => check('local ann peer', 'local all md5'), { code: 'refused' });
  });

  it('ignores such a rule if it names both logins, or hides no rule for passwords', () => {
    check('hostssl ann,ann_2 cert', 'hostssl all scram-sha-256');
    check('hostssl all scram-sha-256', 'host ann ldap');
    check('local ann peer', 'local all peer', 'hostssl all scram-sha-256');
  });
});

describe('the name of a service', () => {
  it('needs no quotes, and is not reserved', () => {
    const wrong = [
      '',
      'Shop',
      '1st',
      'a b',
      'a,b',
      'a\n',
      'all',
      'pg',
      'pgcm_x',
      'template1',
      'x'.repeat(55),
    ];
    assert.deepEqual(
      wrong.filter((name) => whyNoServiceName(name) === undefined),
      [],
    );
    assert.deepEqual(
      ['user-api', 'pgadmin', 'x'.repeat(54)].flatMap((name) => whyNoServiceName(name) ?? []),
      [],
    );
  });
});

describe('new passwords', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-passwords-'));
  after(() => rmSync(folder, { recursive: true }));
  const passwords = [{ role: 'shop_app', password: 'secret' }];
  const connections = [{ database: 'shop', role: 'shop_app', purpose: 'application' }] as const;

  async function printed(config: object, deliver?: () => Promise<void>): Promise<string> {
    let text = '';
    const stdout = { write: (more: string) => void (text += more), deliver, isTerminal: false };
    const context = { config: { 'passwords-file': '', 'dry-run': false, json: true, ...config }, stdout };
    await announce(
      context as unknown as CommandContext<'database'>,
      { changes: [], connections, notes: [] },
      passwords,
    );
    return text;
  }

  it('go to stdout or to a private file, and never replace an earlier one', async () => {
    assert.match(await printed({}), /"postgresql:\/\/shop_app:secret@localhost:6432\/shop"/);
    const file = join(folder, 'new');
    for (const json of [true, false])
      assert.doesNotMatch(await printed({ json, 'passwords-file': file }), /secret/);
    assert.equal(readFileSync(file, 'utf8'), 'shop_app:secret\n'.repeat(2));
    assert.equal(statSync(file).mode & 0o777, 0o600);
  });

  it('are refused if nobody would get them, or others could read them', async () => {
    await assert.rejects(
      printed({}, () => Promise.reject(new Error('EPIPE'))),
      { code: 'refused' },
    );
    writeFileSync(join(folder, 'open'), '', { mode: 0o600 });
    symlinkSync(join(folder, 'open'), join(folder, 'link'));
    writeFileSync(join(folder, 'key'), 'a private key\n', { mode: 0o600 });
    writeFileSync(join(folder, 'shared'), '');
    chmodSync(join(folder, 'shared'), 0o640);
    for (const name of ['link', 'key', 'shared', 'absent/file', '.'])
      await assert.rejects(appendPasswords(join(folder, name), passwords), { code: 'refused' });
    assert.deepEqual(
      ['open', 'shared'].map((name) => statSync(join(folder, name)).size),
      [0, 0],
    );
  });
});

describe('an order of pgcm database', () => {
  const ask = (caller: string, order: object, manager = 'native'): Promise<string> => {
    const parts = { config: { 'cluster-manager': manager } } as Parameters<typeof answerDatabaseOrder>[0];
    return answerDatabaseOrder(parts, JSON.stringify(order), caller, new AbortController().signal);
  };

  it('is refused to every operator of the API but a database host', async () => {
    const order = { kind: 'survey', withSizes: false };
    for (const caller of ['anybody', 'token', 'app1'])
      await assert.rejects(ask(caller, order), { code: 'forbidden' });
    await assert.rejects(ask('pgcm-database', order, 'pacemaker'), { code: 'forbidden' });
  });

  it('carries no plain password', async () => {
    const order = { kind: 'rotate', role: 'app', login: { role: 'app_2', verifier: 'secret' }, by: '' };
    await assert.rejects(ask('pgcm-database', order), { code: 'usage' });
  });
});
