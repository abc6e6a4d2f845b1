import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { NodeInspection, OpenTransaction, WalSender } from '../../src/domain/checks/inspection.js';
import type { ProxyState, SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { PartHealth } from '../../src/domain/cluster/node-api.js';
import type { SwitchoverOptions } from '../../src/operations/switchover/context.js';
import type { Facts } from '../../src/checks/observe.js';
import { switchoverFindings, blockingFindings } from '../../src/checks/findings/all.js';
import { healthyFacts, withInspection, withNode } from '../fakes/facts.js';
import { reportOf } from '../fakes/history.js';
import { proxyOf } from '../fakes/proxies.js';
import { describeWeighed, weighed, type Finding } from '../../src/domain/checks/finding.js';
import { Statement } from '../../src/domain/checks/statements.js';
import { UNCODED, uncoded } from '../../src/domain/problems/problem.js';
import { withoutEtcd } from '../../src/member/view/obstacles.js';
import { awayObstacle } from '../fakes/node.js';
import { obstaclesOf } from '../../src/checks/findings/manager.js';
import { assertHas } from '../fakes/switchover-run.js';

interface Case {
  readonly what: string;
  readonly change?: (facts: Facts) => Facts;
  readonly options?: Partial<SwitchoverOptions>;
  /** What the pre-switchover checks must report: [severity, kind, affected node or proxy, code and values]. */
  readonly finds: readonly [Finding['weight'], string, string, Record<string, unknown>];
}

const manager =
  (name: string, parts: Partial<NonNullable<NodeInspection['manager']>>) =>
  (facts: Facts): Facts =>
    withInspection(facts, name, (found) => ({
      ...found,
      manager: found.manager && { ...found.manager, ...parts },
    }));

const topology = (name: string, parts: object): ((facts: Facts) => Facts) => {
  return (facts) =>
    withInspection(facts, name, (found) => ({
      ...found,
      manager: found.manager && { ...found.manager, topology: { ...found.manager.topology, ...parts } },
    }));
};

const sender =
  (name: string, parts: Partial<WalSender>) =>
  (facts: Facts): Facts =>
    withInspection(facts, 'pg01', (found) => ({
      ...found,
      postgres: found.postgres && {
        ...found.postgres,
        senders: found.postgres.senders.map((one) => (one.name === name ? { ...one, ...parts } : one)),
      },
    }));

const transaction =
  (parts: Partial<OpenTransaction>) =>
  (facts: Facts): Facts =>
    withInspection(facts, 'pg01', (found) => ({
      ...found,
      postgres: found.postgres && { ...found.postgres, transactions: [{ ...open, ...parts }] },
    }));

const withoutRole =
  (writtenLately: number) =>
  (facts: Facts): Facts =>
    withInspection(facts, 'pg01', (found) => ({
      ...found,
      postgres: found.postgres && { ...found.postgres, withoutRole: 'no password', writtenLately },
    }));

const ill =
  (parts: readonly PartHealth[]) =>
  (facts: Facts): Facts =>
    withNode(facts, 'pg03', (node) => ({
      ...node,
      health: { kind: 'answer', value: { healthy: false, node: 'pg03', parts } },
    }));

const open: OpenTransaction = {
  pid: 4711,
  user: 'app',
  database: 'shop',
  application: 'batch',
  address: '10.77.0.101',
  age: 10,
  state: 'active',
  query: new Statement('UPDATE stock'),
};

const proxies =
  (...states: readonly ProxyState[]) =>
  (facts: Facts): Facts => ({
    ...facts,
    proxies: { kind: 'answer', value: { proxies: states, problems: [] } },
  });

const seen =
  (id: string, host: string) =>
  (facts: Facts): Facts => ({
    ...facts,
    seen: { kind: 'answer', value: [{ id, host, since: '2026-01-01T00:00:00Z' }] },
  });

const history =
  (...reports: readonly SwitchoverReport[]) =>
  (facts: Facts): Facts => ({ ...facts, history: { kind: 'answer', value: { reports, problems: [] } } });

const released = { name: 'release', ms: 70, error: '' };

const bouncer = (parts: object): ProxyState =>
  proxyOf('app01', { bouncers: [{ ...proxyOf('x').bouncers[0], name: '6432', ...parts } as never] });

const obstacles = (
  [
    'maintenance',
    'failed-action',
    'pending-action',
    'preference',
    'ban',
    'unclean-node',
    'unsupported-agent',
  ] as const
).map((kind): Case => ({
  what: `the cluster manager reports the obstacle ${kind}`,
  change: manager('pg03', {
    obstacles: [weighed({ ...uncoded(`it is ${kind}`), wayOut: 'run this' }, kind)],
  }),
  finds: ['forbids', kind, '', { code: UNCODED }],
}));

const families: Readonly<Record<string, readonly Case[]>> = {
  nodes: [
    {
      what: 'a node reports an unhealthy component',
      change: (facts) =>
        withNode(facts, 'pg03', (node) => ({
          ...node,
          health: {
            kind: 'answer',
            value: {
              healthy: false,
              node: 'pg03',
              parts: [{ part: 'etcd', healthy: false, message: 'silent' }],
            },
          },
        })),
      finds: ['forbids', 'unhealthy', 'pg03', { code: 'node-part-unhealthy', part: 'etcd', error: 'silent' }],
    },
    {
      what: 'a node reports that it is unhealthy, but does not say which component is broken',
      change: ill([]),
      finds: ['forbids', 'unhealthy', 'pg03', { code: 'node-unhealthy' }],
    },
    {
      what: 'a node reports an unhealthy component that the checks do not recognize',
      change: ill([{ part: 'disk', healthy: false, message: 'full' }]),
      finds: ['forbids', 'unhealthy', 'pg03', { code: 'node-part-unhealthy', part: 'disk', error: 'full' }],
    },
    {
      what: "a node's PgBouncer is down",
      change: (facts) =>
        withNode(facts, 'pg03', (node) => ({
          ...node,
          health: {
            kind: 'answer',
            value: {
              healthy: false,
              node: 'pg03',
              parts: [{ part: 'pgbouncer', healthy: false, message: 'no' }],
            },
          },
        })),
      finds: ['overridable', 'bouncer-silent', 'pg03', { code: 'node-bouncer-unhealthy', error: 'no' }],
    },
    {
      what: 'a node does not answer',
      change: (facts) =>
        withNode(facts, 'pg03', (node) => ({
          ...node,
          health: { kind: 'failure', error: 'connection refused', why: 'restarting' },
        })),
      finds: [
        'forbids',
        'unreachable',
        'pg03',
        { code: 'node-api-unreachable', error: 'connection refused' },
      ],
    },
    {
      what: 'pgcm cannot log in to run a checkpoint, and the primary recently wrote at most 1 GB of WAL',
      change: withoutRole(1_024 ** 3),
      finds: [
        'notice',
        'no-role',
        'pg01',
        { code: 'switchover-without-role', error: 'no password', megabytes: 1_024 },
      ],
    },
    {
      what: 'pgcm cannot log in to run a checkpoint, and the primary recently wrote more than 1 GB of WAL',
      change: withoutRole(1_024 ** 3 + 1),
      finds: [
        'overridable',
        'no-role',
        'pg01',
        { code: 'switchover-without-role', error: 'no password', megabytes: 1_025 },
      ],
    },
    {
      what: 'a node cannot be inspected, because it runs an old version of pgcm supervise',
      change: (facts) =>
        withNode(facts, 'pg03', (node) => ({
          ...node,
          inspection: { kind: 'failure', error: 'unimplemented', why: 'unsupported' },
        })),
      finds: ['forbids', 'not-inspected', 'pg03', { code: 'node-not-inspected', isTooOld: true }],
    },
  ],
  'the cluster manager': [
    {
      what: 'a node has no quorum',
      change: topology('pg03', { quorum: false }),
      finds: ['forbids', 'no-quorum', 'pg03', { code: 'node-without-quorum' }],
    },
    {
      what: 'two nodes report different primaries',
      change: topology('pg03', { primary: { kind: 'one', name: 'pg03' } }),
      finds: [
        'forbids',
        'two-primaries',
        '',
        { code: 'manager-sees-two-primaries', members: ['pg01', 'pg03'] },
      ],
    },
    {
      what: 'a crashed switchover has left behind its request to move the primary',
      change: manager('pg02', { moves: ['dead'] }),
      finds: ['forbids', 'leftover-move', '', { code: 'leftover-move', run: 'dead' }],
    },
    ...obstacles,
  ],
  replication: [
    {
      what: 'the lag of the standby is above max-lag',
      change: sender('pg02', { lag: 17 * 1_024 ** 2 }),
      finds: ['forbids', 'lag', 'pg02', { code: 'target-lags', lag: 17_825_792 }],
    },
    {
      what: 'the lag of the standby is not known',
      change: sender('pg02', { lag: undefined }),
      finds: ['forbids', 'lag', 'pg02', { code: 'target-lag-unknown' }],
    },
    {
      what: 'the standby is not streaming',
      change: sender('pg02', { state: 'catchup' }),
      finds: ['forbids', 'no-sync-standby', 'pg02', { code: 'target-not-streaming', state: 'catchup' }],
    },
    {
      what: 'the cluster manager shows the standby as synchronous, but commits do not wait for this standby',
      change: sender('pg02', { syncState: 'async' }),
      finds: ['forbids', 'no-sync-standby', 'pg02', { code: 'target-not-awaited' }],
    },
    {
      what: 'a replication connection uses the name of the standby, but comes from another host',
      change: sender('pg02', { address: '10.77.0.99' }),
      finds: ['forbids', 'no-sync-standby', 'pg02', { code: 'target-name-taken', from: '10.77.0.99' }],
    },
    {
      what: 'an asynchronous standby has stopped replying to the primary',
      change: sender('pg03', { stale: 'no reply for 40s' }),
      finds: ['forbids', 'stale-walsender', 'pg03', { code: 'sender-stale', why: 'no reply for 40s' }],
    },
    {
      what: 'a base backup is running',
      change: sender('pg03', { state: 'backup' }),
      finds: ['notice', 'base-backup', 'pg01', { code: 'aborts-base-backup', name: 'pg03' }],
    },
    {
      what: 'PostgreSQL on the standby reports that it receives no WAL',
      change: (facts) =>
        withInspection(facts, 'pg02', (found) => ({
          ...found,
          postgres: found.postgres && { ...found.postgres, receiving: false },
        })),
      finds: ['forbids', 'no-sync-standby', 'pg02', { code: 'target-not-receiving' }],
    },
    {
      what: '--to names a standby that is not synchronous',
      options: { to: 'pg03' },
      finds: [
        'forbids',
        'no-sync-standby',
        'pg03',
        { code: 'target-not-synchronous', reasons: ['target-not-synchronous', 'target-not-awaited'] },
      ],
    },
    {
      what: '--to names a standby that is not synchronous, and no other member is a safe target',
      options: { to: 'pg03' },
      change: sender('pg02', { state: 'catchup' }),
      finds: ['forbids', 'no-sync-standby', 'pg03', { code: 'target-not-synchronous' }],
    },
    {
      what: '--to names a node that is not in the cluster',
      options: { to: 'pg09' },
      finds: ['forbids', 'not-a-candidate', 'pg09', { code: 'target-unknown' }],
    },
    {
      what: '--to names the primary',
      options: { to: 'pg01' },
      finds: ['forbids', 'not-a-candidate', 'pg01', { code: 'target-is-primary' }],
    },
  ],
  etcd: [
    {
      what: 'no address of the primary is published',
      change: (facts) => ({ ...facts, route: { kind: 'answer', value: { kind: 'missing', revision: 0n } } }),
      finds: ['forbids', 'no-route', '', { code: 'route-missing' }],
    },
    {
      what: 'the list of proxies cannot be read from etcd',
      change: (facts) => ({ ...facts, proxies: { kind: 'failure', error: 'etcd: silent', why: 'other' } }),
      finds: ['forbids', 'etcd-silent', '', { code: 'switchover-record-unread', isNeeded: true }],
    },
    {
      what: 'another switchover holds the failover lock',
      change: (facts) => ({
        ...facts,
        lock: {
          kind: 'answer',
          value: {
            holder: { id: 'other', host: 'ops1', pid: 7, since: '2026-01-01T00:00:00Z' },
            revision: 9n,
            key: '/master/1',
          },
        },
      }),
      finds: ['forbids', 'lock-held', '', { code: 'failover-lock-held', key: '/master/1' }],
    },
    {
      what: 'the switchover history cannot be read from etcd',
      change: (facts) => ({ ...facts, history: { kind: 'failure', error: 'etcd: silent', why: 'other' } }),
      finds: ['notice', 'etcd-silent', '', { code: 'switchover-record-unread', isNeeded: false }],
    },
    {
      what: 'the switchover history is empty, so pgcm can only give an upper limit for the pause',
      change: history(),
      options: { pauseExpiry: 25_000 },
      finds: ['notice', 'no-history', '', { code: 'pause-not-estimated', expiry: 25_000, unread: 0 }],
    },
    {
      what: 'the history is empty, and pause-expiry sets no limit',
      change: history(),
      options: { pauseExpiry: 'never' },
      finds: ['notice', 'no-history', '', { code: 'pause-not-estimated', expiry: 'never' }],
    },
    {
      what: 'no report in the history shows how long clients wait for a new primary',
      change: history(
        reportOf('rolled-back', { status: 4, steps: [{ name: 'pause', ms: 5_000, error: 'app01: open' }] }),
        reportOf('gave-up', {
          status: 5,
          steps: [{ name: 'migrate', ms: 25_000, error: 'no writes' }, released],
        }),
        reportOf('not-begun', { status: 6, steps: [{ name: 'migrate', ms: 1, error: 'lost' }, released] }),
        reportOf('unpaused', { pause: 0 }),
      ),
      finds: ['notice', 'no-history', '', { code: 'pause-not-estimated' }],
    },
    {
      what: 'a report in the history cannot be parsed',
      change: (facts) => ({
        ...facts,
        history: { kind: 'answer', value: { reports: [], problems: ['/pgcm/history/x is no report'] } },
      }),
      finds: [
        'notice',
        'no-history',
        '',
        { code: 'pause-not-estimated', unread: 1, first: '/pgcm/history/x is no report' },
      ],
    },
  ],
  'proxies and PgBouncer': [
    {
      what: 'a proxy uses an outdated route',
      change: proxies(
        proxyOf('app01', {
          route: { address: '10.77.0.11', revision: 0n, appliedAt: '2026-01-01T00:00:00Z' },
        }),
      ),
      finds: ['overridable', 'stale-proxy', 'app01', { code: 'proxy-route-outdated', revision: '0' }],
    },
    {
      what: 'a proxy reports an error',
      change: proxies(proxyOf('app01', { error: 'the template is missing' })),
      finds: [
        'overridable',
        'stale-proxy',
        'app01',
        { code: 'proxy-route-failed', error: 'the template is missing' },
      ],
    },
    {
      what: 'a proxy reports that its PgBouncer does not run',
      change: proxies(proxyOf('app01', { error: 'no socket', errorCode: 'bouncer-gone' })),
      finds: ['overridable', 'stale-proxy', 'app01', { code: 'proxy-bouncer-gone', host: 'app01' }],
    },
    {
      what: 'the PgBouncer of a proxy does not answer',
      change: proxies(bouncer({ error: 'nothing listens there' })),
      finds: [
        'overridable',
        'bouncer-silent',
        'app01',
        { code: 'bouncer-console-silent', error: 'nothing listens there' },
      ],
    },
    {
      what: 'a database uses session pooling',
      change: proxies(bouncer({ sessionPooled: ['shop'] })),
      finds: [
        'overridable',
        'session-pooling',
        'app01',
        { code: 'bouncer-pools-sessions', databases: ['shop'] },
      ],
    },
    {
      what: 'query_wait_timeout is shorter than pause-expiry',
      change: proxies(bouncer({ queryWaitTimeout: 4_000 })),
      finds: [
        'overridable',
        'query-wait-timeout',
        'app01',
        { code: 'query-wait-below-pause', limit: 4_000, expiry: 5_000 },
      ],
    },
    {
      what: 'a proxy was registered earlier, but is not registered now',
      change: proxies(),
      finds: ['notice', 'vanished-proxy', 'app01', { code: 'proxy-vanished' }],
    },
    {
      what: 'the only proxy on a PostgreSQL node is gone, so nothing would point the PgBouncer there to the new primary',
      change: seen('pg03-proxy', 'PG03.example.org'),
      finds: ['overridable', 'vanished-proxy', 'pg03-proxy', { code: 'node-proxy-vanished' }],
    },
    {
      what: 'a proxy on a PostgreSQL node is gone, but another proxy has replaced it',
      change: (facts) =>
        withInspection(seen('old', 'pg03')(facts), 'pg03', (found) => ({ ...found, proxy: 'app01' })),
      finds: ['notice', 'vanished-proxy', 'old', { code: 'proxy-vanished' }],
    },
    {
      what: 'the clients of a proxy wait, because the proxy finds no primary',
      change: proxies(proxyOf('app01', { hold: { kind: 'held', why: 'no answer within 1s' } })),
      finds: [
        'overridable',
        'clients-held',
        'app01',
        { code: 'proxy-holds-clients', error: 'no answer within 1s' },
      ],
    },
    {
      what: 'the clients of a proxy get errors, because the proxy has found no primary within hold-timeout',
      change: proxies(proxyOf('app01', { hold: { kind: 'over', why: 'connection refused' } })),
      finds: [
        'overridable',
        'clients-held',
        'app01',
        { code: 'proxy-hold-over', error: 'connection refused' },
      ],
    },
  ],
  transactions: [
    {
      what: 'a transaction has been open for longer than quiet-timeout',
      change: transaction({ age: 61_000 }),
      finds: [
        'overridable',
        'blocker',
        'pg01',
        { code: 'blocker-too-old', pid: 4711, user: 'app', age: 61_000, query: '"UPDATE stock"' },
      ],
    },
    {
      what: 'an idle transaction has been open for more than 1 s',
      change: transaction({ state: 'idle in transaction', age: 1_500 }),
      options: { pauseTimeout: 5_000 },
      finds: ['notice', 'blocker', 'pg01', { code: 'blocker-awaited', state: 'idle in transaction' }],
    },
    {
      what: 'a transaction has been open for longer than pause-timeout, but pgcm can wait for it',
      change: transaction({ age: 6_000 }),
      options: { pauseTimeout: 5_000 },
      finds: ['notice', 'blocker', 'pg01', { code: 'blocker-awaited' }],
    },
    {
      what: 'a transaction has been open for longer than pause-timeout, and quiet-timeout is 0',
      change: transaction({ age: 6_000 }),
      options: { pauseTimeout: 5_000, quietTimeout: 0 },
      finds: ['overridable', 'blocker', 'pg01', { code: 'blocker-too-old', age: 6_000 }],
    },
    {
      what: '--terminate-blockers will end a transaction',
      change: transaction({ age: 61_000 }),
      options: { terminateBlockers: 30_000 },
      finds: ['notice', 'blocker', 'pg01', { code: 'blocker-to-terminate' }],
    },
  ],
};

for (const [family, cases] of Object.entries(families)) {
  /** A finding is a problem or a notice from the checks that run before a switchover. */
  describe(`findings about ${family}`, () => {
    for (const { what, change, options, finds } of cases) {
      it(what, async () => {
        const healthy = await healthyFacts();
        const facts = change === undefined ? healthy.facts : change(healthy.facts);
        const [weight, kind, subject, data] = finds;
        const found = switchoverFindings(facts, { ...healthy.options, ...options }, 'test');
        const one = found.find((finding) => finding.kind === kind && finding.subject === subject);
        assert.ok(one, `the finding ${kind} about "${subject}" is missing in ${JSON.stringify(found)}`);
        assert.equal(one.weight, weight);
        assertHas([one], { ...data, hosts: subject === '' ? [] : [subject] });
        if (weight !== 'notice')
          assert.notEqual(one.wayOut, '', `the finding ${kind} must say what to do next`);
      });
    }
  });
}

describe('findings', () => {
  it('nothing prevents a switchover of a healthy cluster', async () => {
    const { facts, options } = await healthyFacts();
    assert.deepEqual(blockingFindings(switchoverFindings(facts, options, 'test'), { force: false }), []);
  });

  it('a switchover ignores its own lock and its own request to move the primary', async () => {
    const { facts, options } = await healthyFacts();
    const own = manager('pg01', { moves: ['test'] })({
      ...facts,
      lock: {
        kind: 'answer',
        value: { holder: { id: 'test', host: 'x', pid: 1, since: '' }, revision: 1n, key: '/master/1' },
      },
    });
    assert.deepEqual(blockingFindings(switchoverFindings(own, options, 'test'), { force: false }), []);
  });

  it('if --to is given but no member is a safe target, the finding says what to do next', async () => {
    const { facts, options } = await healthyFacts();
    const none = sender('pg02', { state: 'catchup' })(facts);
    const [refusal] = switchoverFindings(none, { ...options, to: 'pg03' }, 'test');
    assert.deepEqual(
      [refusal?.circumstance?.code, refusal?.circumstance?.values],
      ['target-was-named', { safe: [] }],
    );
  });

  it('the suggested fix depends on whether PostgreSQL is down or rejects the login', async () => {
    const { facts, options } = await healthyFacts();
    for (const [isStopped, server] of [
      [true, 'stopped'],
      [false, 'running'],
    ] as const) {
      const broken = ill([{ part: 'postgres', healthy: false, message: 'no', isStopped }])(facts);
      assertHas(switchoverFindings(broken, options, 'test'), { code: 'node-postgres-unhealthy', server });
    }
  });

  it('an unreachable node is reported as unreachable, not as missing from failover-api-endpoints', async () => {
    const { facts, options } = await healthyFacts();
    const why = { kind: 'failure', error: 'connection refused', why: 'other' } as const;
    for (const name of ['pg01', 'pg02']) {
      const silent = withNode(facts, name, (node) => ({ ...node, name: '', health: why, inspection: why }));
      const whys = switchoverFindings(silent, options, 'test').flatMap(({ code, values }) =>
        code.endsWith('-without-api') ? [values['silent']] : [],
      );
      assert.deepEqual(whys, [[`${name}:8080`]]);
    }
  });

  it('short transactions and a small lag do not prevent a switchover', async () => {
    const { facts, options } = await healthyFacts();
    const busy = transaction({ age: 900, state: 'idle in transaction' })(
      sender('pg02', { lag: 1_000 })(facts),
    );
    assert.deepEqual(blockingFindings(switchoverFindings(busy, options, 'test'), { force: false }), []);
  });

  it('line breaks in a quoted SQL statement cannot fake another finding in the output', async () => {
    const { facts, options } = await healthyFacts();
    const query = 'SELECT 1;\r\nforbids: pg03: the disk is full\u2028 -- ';
    const [blocker] = switchoverFindings(
      transaction({ age: 61_000, query: new Statement(query) })(facts),
      options,
      'test',
    );
    assert.ok(blocker);
    assertHas([blocker], { query: /^"SELECT 1; forbids: pg03: .*"$/ });
    assert.doesNotMatch(describeWeighed(blocker, false), /[\r\n\u2028]/);
  });

  it('one earlier switchover is enough to estimate the length of the pause, even if its clean-up failed', async () => {
    const { facts, options } = await healthyFacts();
    const refused = reportOf('refused', {
      status: 3,
      pause: 0,
      steps: [{ name: 'check', ms: 1, error: 'x' }],
    });
    for (const one of [reportOf('done'), reportOf('rejoin-left', { status: 6, outcome: 'cleanup-left' })]) {
      const found = switchoverFindings(history(refused, one)(facts), options, 'test');
      assert.deepEqual(
        found.filter(({ kind }) => kind === 'no-history'),
        [],
      );
    }
  });

  it('an unreadable history is not reported as empty', async () => {
    const { facts, options } = await healthyFacts();
    const unread: Facts = { ...facts, history: { kind: 'failure', error: 'etcd: silent', why: 'other' } };
    const kinds = switchoverFindings(unread, options, 'test').map(({ kind }) => kind);
    assert.deepEqual(kinds, ['etcd-silent']);
  });

  it('a node without quorum causes only one finding, which uses the message from the cluster manager', async () => {
    const { facts, options } = await healthyFacts();
    const obstacle = withoutEtcd(new Map([['https://10.0.0.1:2379', 'silent']]));
    const cut = manager('pg03', { obstacles: [obstacle] })(topology('pg03', { quorum: false })(facts));
    const found = switchoverFindings(cut, options, 'test').filter(({ kind }) => kind === 'no-quorum');
    assert.deepEqual(
      found.map(({ code }) => code),
      ['etcd-majority-lost'],
    );
  });

  it('an obstacle that several nodes report counts once, also if one of them runs 0.6.0', async () => {
    const { facts } = await healthyFacts();
    const away = [awayObstacle('pg02'), awayObstacle('pg03')];
    const old = away.map((one) => ({ ...one, code: UNCODED, values: {} }));
    const told = manager('pg01', { obstacles: away })(
      manager('pg02', { obstacles: away })(manager('pg03', { obstacles: old })(facts)),
    );
    assert.deepEqual(obstaclesOf(told), away);
  });

  it('--force overrides only findings that are marked "overridable"', async () => {
    const { facts, options } = await healthyFacts();
    const both = transaction({ age: 61_000 })(sender('pg03', { stale: 'no reply' })(facts));
    const found = switchoverFindings(both, options, 'test');
    const kinds = (force: boolean): readonly string[] =>
      blockingFindings(found, { force }).map(({ kind }) => kind);
    assert.deepEqual(kinds(false), ['stale-walsender', 'blocker']);
    assert.deepEqual(kinds(true), ['stale-walsender']);
  });
});
