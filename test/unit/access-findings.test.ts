import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings, switchoverFindings } from '../../src/checks/findings/all.js';
import type { AccessRule, RemoteLogin } from '../../src/domain/checks/checkup.js';
import { proxiesOf, valueOf, type Facts } from '../../src/checks/observe.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';

function rule(line: string): AccessRule {
  const [type = '', databases = '', users = '', place = '', method = 'scram-sha-256'] = line.split(' ');
  const [address = '', netmask = ''] = place.split('/');
  return { type, databases: databases.split(','), users: users.split(','), address, netmask, method };
}

const [clients, replication] = [
  'host all all 10.77.0.0/255.255.255.0',
  'host replication replicator 10.77.0.0/255.255.255.0',
];
const logins: readonly RemoteLogin[] = [
  { user: 'app', database: 'shop', address: '10.77.0.21' },
  { user: 'agent', database: 'postgres', address: '10.77.0.11' },
  { user: 'replicator', database: '', address: '10.77.0.12' },
  { user: 'replicator', database: '', address: '10.77.0.13' },
];

/** pg01 is the primary, and pg02 the synchronous standby. */
async function judge(lines: readonly string[], member = 'pg02') {
  const { facts: plain, options } = await healthyFacts();
  const facts = ['pg01', 'pg02', 'pg03'].reduce((now, name) => {
    const accessRules = (name === member ? lines : [clients, replication]).map(rule);
    return withInspection(now, name, (found) => ({
      ...found,
      checkup: checkupWith({ accessRules, logins: name === 'pg01' ? logins : [] }),
    }));
  }, plain);
  const [status, switchover] = [
    statusFindings(facts, () => true),
    switchoverFindings(facts, options, 'own'),
  ].map((all) => all.find(({ kind }) => kind.startsWith('hba-')));
  return {
    weights: [status?.weight, switchover?.weight],
    difference: [status?.values['own'], status?.values['wanted']],
    refused: (status?.values['logins'] as RemoteLogin[] | undefined)?.map((one) =>
      Object.values(one).join(':'),
    ),
  };
}

describe('pg_hba.conf of a standby', () => {
  const [app, old, third] = ['app:shop:10.77.0.21', 'replicator::10.77.0.11', 'replicator::10.77.0.13'];
  const refusing: readonly [string, readonly string[], readonly string[]][] = [
    ['a wrong subnet', ['host all all 10.1.0.0/255.255.0.0', replication], [app]],
    ['only IPv6', ['host all all ::/::', replication], [app]],
    ['another database', ['hostssl other,replication all all', 'local all all'], [app]],
    ['a rule that rejects', ['host shop app all reject', clients, replication], [app]],
    ['no line for replication', [clients], [old, third]],
    ['no line for the old primary', [clients, 'host replication all 10.77.0.12/255.255.255.254'], [old]],
  ];
  for (const [what, lines, refused] of refusing) {
    it(`is a problem if it would refuse present logins: ${what}`, async () => {
      const found = await judge(lines);
      assert.deepEqual(found.weights, ['forbids', 'overridable']);
      assert.deepEqual(found.refused, refused);
    });
  }

  const harmless: readonly [string, readonly string[]][] = [
    ['a group', ['host all +staff all', replication]],
    ['a host name', ['host all all .example.com', replication]],
    ['a rejection without TLS', ['hostnossl all all all reject', clients, replication]],
    [
      'no line for an agent on the primary, or for itself',
      [
        'host shop app all',
        'host replication all 10.77.0.11/255.255.255.255',
        'host replication all 10.77.0.13/255.255.255.255',
      ],
    ],
  ];
  for (const [what, lines] of harmless) {
    it(`is a notice if it only differs: ${what}`, async () =>
      assert.deepEqual((await judge(lines)).weights, ['notice', 'notice']));
  }

  it('is shown by the first rule that differs', async () => {
    const more = 'host shop ann all';
    assert.deepEqual((await judge([clients, more, replication])).difference, [more, replication].map(rule));
    assert.deepEqual((await judge([clients, replication, more])).difference, [rule(more), undefined]);
  });

  it('is a notice on a standby that would not take over, and no finding if it is the same', async () => {
    assert.deepEqual((await judge([clients], 'pg03')).weights, ['notice', 'notice']);
    assert.deepEqual((await judge([clients, replication])).weights, [undefined, undefined]);
  });
});

it('a host that cannot copy the rules is a problem', async () => {
  const { facts } = await healthyFacts();
  const [first, ...others] = proxiesOf(facts);
  const foundWith = (error: string | undefined) => {
    const proxies = [
      { ...(first ?? assert.fail()), clientCopy: { mode: 'told' as const, error } },
      ...others,
    ];
    const changed = {
      ...facts,
      proxies: { ...facts.proxies, value: { ...valueOf(facts.proxies), proxies } },
    } as Facts;
    return statusFindings(changed, () => true).filter(({ kind }) => kind === 'rules-outdated');
  };
  assert.deepEqual(foundWith(undefined), []);
  assert.deepEqual(
    foundWith('no answer').map(({ subject, weight }) => [subject, weight === 'notice']),
    [[`proxy ${first?.id}`, false]],
  );
});
