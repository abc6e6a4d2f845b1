import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Facts } from '../../src/checks/observe.js';
import type { ServerCheckup } from '../../src/domain/checks/checkup.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { sessionReset } from '../../src/domain/routing/session-reset.js';
import { NEED_LASTS, type KeptState, type SessionUse } from '../../src/domain/routing/session-use.js';
import { checkupWith, memberReport } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import { FakeCluster } from '../fakes/switchover.js';
import { assertFound, type Expected } from '../support/found.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const app = { user: 'app', database: 'shop' };
const setting: KeptState = { ...app, feature: 'setting', age: 0 };
const pooling = (database = 'shop', ...sessionUsers: string[]): Partial<ProxyState> => ({
  pooledDatabases: [{ database, sessionUsers }],
});
const use = (pid: number, more: Partial<SessionUse> = {}): SessionUse => ({
  ...{ ...app, pid, application: 'jobs', feature: 'listen' },
  ...more,
});

async function factsOf(
  proxy: Partial<ProxyState>,
  server: Partial<ServerCheckup> = {},
  member = 'pg01',
): Promise<Facts> {
  const cluster = new FakeCluster();
  const [usual = assert.fail()] = (await cluster.proxies.list()).proxies;
  cluster.proxies.put({ ...usual, pools: { lacks: [], template: [], hasModes: true }, ...proxy });
  const { facts } = await healthyFacts(cluster);
  return withInspection(facts, member, (node) => ({ ...node, checkup: checkupWith(server) }));
}

function native(facts: Facts, pools: object = { 'database.shop.pool-mode': 'transaction' }): Facts {
  const value = {
    members: [],
    reports: [memberReport('pg01', { obeys: true })],
    spec: { ...EMPTY_SPEC, pools },
  } as unknown as Coordination;
  return { ...facts, coordination: { kind: 'answer', value } };
}

const found = (facts: Facts): readonly Finding[] =>
  statusFindings(facts, () => true).filter(({ kind }) => kind === 'needs-session');

function assertOnly(facts: Facts, weight: Finding['weight'], expected: Expected): void {
  assertFound(found(facts), expected);
  assert.equal(found(facts)[0]?.weight, weight);
}

describe('pgcm status about pooled clients that keep state', () => {
  it('names a role that any member has counted, with the command that gives it sessions', async () => {
    for (const member of ['pg01', 'pg02']) {
      const facts = await factsOf(pooling(), { keptState: [setting] }, member);
      const command = 'pgcm config set database.shop.pool-mode=session';
      assertOnly(native(facts), 'forbids', [
        'pooled-session-state',
        [],
        { ...app, feature: 'setting', command },
      ]);
      assertOnly(facts, 'forbids', ['pooled-session-state', [], { command: undefined }]);
    }
  });

  it('puts no odd name of a database into the command', async () => {
    const database = 'a; b';
    const facts = native(await factsOf(pooling(database), { keptState: [{ ...setting, database }] }), {
      'pool-mode': 'transaction',
    });
    assertOnly(facts, 'forbids', [
      'pooled-session-state',
      [],
      { command: 'pgcm config set pool-mode=session' },
    ]);
  });

  it('names nobody once the database has sessions, or after an hour', async () => {
    assertFound(found(await factsOf(pooling('other'), { keptState: [setting] })));
    assertFound(found(await factsOf(pooling(), { keptState: [{ ...setting, age: NEED_LASTS }] })));
  });

  it('only notes a lock that a session may have taken', async () => {
    const keptState = [{ ...setting, feature: 'advisory-lock' }] as const;
    assertOnly(await factsOf(pooling('shop', 'owner'), { keptState }), 'forbids', [
      'pooled-session-state',
      [],
    ]);
    for (const login of ['app', 'app_2'])
      assertOnly(await factsOf(pooling('shop', login), { keptState }), 'notice', [
        'lock-may-be-pooled',
        [],
        app,
      ]);
  });

  it('names the application on a shared backend, and no other client', async () => {
    const sessionUses = [
      use(1),
      use(2),
      use(3, { application: 'session' }),
      use(4, { application: 'direct' }),
    ];
    const facts = await factsOf({ backends: { pooled: [1, 2], sessions: [3] } }, { sessionUses });
    assertOnly(facts, 'forbids', ['pooled-session-feature', [], { ...use(1) }]);
  });

  it('names a dump after it has ended, and what a proxy of 0.7.0 has found', async () => {
    const reporting = (application: string): Promise<Facts> =>
      factsOf({ pooledTools: [{ ...app, application }] });
    assertOnly(await reporting('pg_dump'), 'forbids', [
      'pooled-tool',
      ['app01'],
      { ...app, application: 'pg_dump' },
    ]);
    assertOnly(await reporting('use 6433'), 'forbids', ['pooled-session-state', ['app01'], app]);
  });
});

it('each reset fits into what PgBouncer can send', () => {
  for (const poolsPrepared of [true, false])
    for (const readOnly of [undefined, 'SET default_transaction_read_only = on'])
      assert.ok(sessionReset(poolsPrepared, readOnly).length <= 506);
});
