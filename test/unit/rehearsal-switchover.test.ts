import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import { uncoded } from '../../src/domain/problems/problem.js';
import { pauseFindings } from '../../src/checks/findings/proxies.js';
import { UNSAVED, type Failure, type ProxyRehearsal } from '../../src/domain/checks/rehearsal.js';
import { foreign } from '../../src/domain/problems/problem.js';
import { switchoverResult } from '../../src/domain/problems/switchover/results.js';
import { dryRun, passesRehearsal } from '../../src/operations/switchover/dry-run.js';
import { examine } from '../../src/operations/switchover/examine.js';
import { switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { switchOverOrBack } from '../../src/operations/switchover/way-back.js';
import { proxyOf } from '../fakes/proxies.js';
import { errorsOf, leftovers, never, nothing, sigint } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { assertFound } from '../support/found.js';
import { useVirtualTime } from '../support/virtual-time.js';
import type { Finding } from '../../src/domain/checks/finding.js';

useVirtualTime({ limit: 60_000 });

const shutOut = (member: string): Failure => ({ part: 'clients', member, about: '', why: 'no answer' });
const noLogin = (member: string): Failure => ({ part: 'database', member, about: 'shop', why: 'no locale' });

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  cluster.proxyFailures = () => [];
  cluster.join('app01');
});

const run = (options: Parameters<FakeCluster['context']>[0] = {}) =>
  switchOverOrBack(cluster.context(options), { signal: never, of: () => sigint }, switchoverSteps);

/** What the proxy has found in its last regular round. */
function stored(failures: readonly Failure[], id = 'app01'): void {
  cluster.proxies.put(proxyOf(id, { rehearsal: { failures } }));
}

async function refusals(): Promise<readonly Finding[]> {
  assert.deepEqual([(await run()).status, cluster.primary], [3, 'pg01']);
  return (await dryRun(cluster.context(), switchoverSteps, never)).refusals;
}

/** The values of the way back to pg01, without the message that precedes it. */
const BACK = { first: uncoded(''), old: 'pg01' };

describe('the rehearsal before a switchover', () => {
  it('refuses a target that the clients of a proxy cannot reach, although the last regular round passed', async () => {
    cluster.proxyFailures = () => [shutOut('pg02')];
    assert.equal((await run()).status, 3);
    stored([shutOut('pg02')]);
    assertFound((await dryRun(cluster.context(), switchoverSteps, never)).refusals, [
      'clients-cannot-connect',
      ['pg02'],
      { by: ['app01'], error: foreign('no answer') },
    ]);
    assert.deepEqual(
      [cluster.primary, cluster.deeds.filter((deed) => deed.startsWith('pause'))],
      ['pg01', []],
    );
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('does not refuse for a file that the primary lacks too, in whichever database it has noticed that', async () => {
    cluster.nodeFailures = (member) => [
      { part: 'library', member, about: `db_${member}`, why: `${member} has no postgis`, lacks: 'postgis' },
    ];
    assert.equal((await run()).status, 0);
  });

  it('refuses for a file that only the target lacks', async () => {
    const lacksOf = (member: string): string => (member === 'pg02' ? 'postgis' : 'vector');
    cluster.nodeFailures = (member) => [
      { part: 'library', member, about: 'shop', why: 'missing', lacks: lacksOf(member) },
    ];
    assertFound(await refusals(), ['database-lacks-file', ['pg02']]);
  });

  it('says so if the target could not rehearse', async () => {
    cluster.nodeFailures = (node) => (node === 'pg02' ? assert.fail('too slow') : []);
    const context = cluster.context();
    assert.deepEqual(await examine(context, never, 0), []);
    assert.ok(context.findings.some(({ kind, subject }) => kind === 'not-rehearsed' && subject === 'pg02'));
  });

  it('does not refuse for a failure that the administrator has just removed', async () => {
    stored([shutOut('pg02')]);
    assert.equal((await run()).status, 0);
  });

  it('refuses if a proxy cannot follow, but not if it only cannot save the route', async () => {
    const route = (about: string): Failure[] => [{ part: 'route', member: '', about, why: 'read-only' }];
    cluster.proxyFailures = () => route('/etc/pgbouncer/pgbouncer.ini');
    assert.deepEqual([(await run()).status, cluster.primary], [3, 'pg01']);
    cluster.proxyFailures = () => route(UNSAVED);
    assert.deepEqual([(await run()).status, cluster.primary], [0, 'pg02']);
  });

  it('refuses a target with a database that accepts no login', async () => {
    cluster.nodeFailures = (node) => (node === 'pg02' ? [noLogin(node)] : []);
    assertFound(await refusals(), [
      'database-login-fails',
      ['pg02'],
      { about: ['shop'], error: foreign('no locale') },
    ]);
  });

  it('refuses a target that the old primary could not follow', async () => {
    cluster.nodeFailures = (node) =>
      node === 'pg01'
        ? [{ part: 'replication', member: 'pg02', about: '', why: 'no', cause: 'password' }]
        : [];
    assertFound(await refusals(), ['replication-login-fails', ['pg02'], { by: ['pg01'], cause: 'password' }]);
  });

  it('lets the move happen if the old primary has the same failure, or only the old primary has it', async () => {
    cluster.proxyFailures = () => cluster.names.map(shutOut);
    cluster.nodeFailures = (node) => [noLogin(node)];
    assert.deepEqual([(await run()).status, cluster.primary], [0, 'pg02']);
    cluster.proxyFailures = () => [shutOut('pg02')];
    assert.deepEqual([(await run()).status, cluster.primary], [0, 'pg01']);
  });

  it('chooses the standby that passes, if the cluster can move to any', async () => {
    stored([shutOut('pg02')]);
    cluster.inspections.set('pg01', ({ manager, ...found }) => ({
      ...found,
      manager: manager && { ...manager, topology: { ...manager.topology, handsOver: true } },
    }));
    const plan = await dryRun(cluster.context(), switchoverSteps, never);
    assert.deepEqual([plan.status, plan.to, cluster.requests.written], [0, 'pg03', []]);
    const named = await dryRun(cluster.context({ to: 'pg02' }), switchoverSteps, never);
    assert.deepEqual(
      named.refusals.map(({ kind, weight }) => [kind, weight]),
      [['clients-shut-out', 'overridable']],
    );
  });
});

describe('the rehearsal of a restarted member', () => {
  function passes(member: string): Promise<boolean> {
    const members = ['pg01', 'pg02', 'pg03'].map((name) => ({ name, address: '', api: `${name}:8080` }));
    const coordination = { read: () => Promise.resolve({ members, reports: [], moves: [] } as never) };
    return passesRehearsal({ ...cluster.context({ to: member }), coordination }, member, never);
  }

  it('lets only that member try all its databases', async () => {
    const thorough: string[] = [];
    cluster.nodeFailures = (node, maxAge) => {
      if (maxAge === 0) thorough.push(node);
      return node === 'pg03' ? [noLogin(node)] : [];
    };
    assert.deepEqual([await passes('pg02'), thorough], [true, ['pg02']]);
    assert.equal(await passes('pg03'), false);
  });

  it('fails if another member could not follow it, or if it is not known', async () => {
    cluster.nodeFailures = (node) =>
      node === 'pg01' ? [{ part: 'replication', member: 'pg02', about: '', why: 'no entry' }] : [];
    assert.deepEqual([await passes('pg02'), await passes('pg04')], [false, false]);
  });
});

describe('the rehearsal after the move', () => {
  const breaksAfterMove = (failures: readonly Failure[]): void => {
    cluster.proxyFailures = () => (cluster.timeline > 1 ? failures : []);
  };

  it('moves the primary back if clients cannot use the new one, and reports no success', async () => {
    breaksAfterMove([shutOut('pg02')]);
    const report = await run();
    assert.deepEqual(
      [report.status, report.code, cluster.primary],
      [5, 'switchover-target-unusable', 'pg01'],
    );
    assert.match(errorsOf(report), /^verify: pg02: /);
    assert.ok(
      report.message.endsWith(switchoverResult('way-back-done', [], { ...BACK, losses: [] }).text),
      report.message,
    );
    assert.deepEqual(
      cluster.reports.map(({ to, outcome }) => [to?.name, outcome]),
      [
        ['pg01', 'done'],
        ['pg02', 'failed-after-move'],
      ],
    );
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('moves the primary back in spite of a finding that --force overrides', async () => {
    breaksAfterMove([
      shutOut('pg02'),
      { part: 'route', member: '', about: 'pgbouncer.ini', why: 'read-only' },
    ]);
    assert.deepEqual([(await run()).status, cluster.primary], [5, 'pg01']);
  });

  it('also notices a database that fails only on a primary', async () => {
    cluster.nodeFailures = (node) => (node === 'pg02' && cluster.primary === node ? [noLogin(node)] : []);
    assert.deepEqual([(await run()).status, cluster.primary], [5, 'pg01']);
  });

  it('leaves the primary where it is if the old one is no better now', async () => {
    breaksAfterMove(cluster.names.map(shutOut));
    const { status, message } = await run();
    assert.deepEqual([status, cluster.primary], [5, 'pg02']);
    assert.ok(message.endsWith(switchoverResult('way-back-useless', [], BACK).text), message);
  });

  it('says why if the way back is not safe', async () => {
    breaksAfterMove([shutOut('pg02')]);
    cluster.inspections.set('pg01', ({ postgres, ...found }) => ({
      ...found,
      postgres: postgres && { ...postgres, receiving: false },
    }));
    // The report of the way back is not returned, so its findings come from its context.
    let last = cluster.context();
    const steps = switchoverSteps.map((step): typeof step => ({
      ...step,
      run: (context, signal) => step.run((last = context), signal),
    }));
    const { status, message } = await switchOverOrBack(last, { signal: never, of: () => sigint }, steps);
    assert.deepEqual([status, cluster.primary], [5, 'pg02']);
    const refusals = last.findings.filter(({ weight }) => weight === 'forbids');
    assertFound(refusals, ['target-not-receiving', ['pg01']]);
    const error = switchoverResult('step-refused', [], { findings: refusals });
    const second = switchoverResult('switchover-refused', [], { step: 'check', error });
    assert.ok(message.endsWith(switchoverResult('way-back-failed', [], { ...BACK, second }).text), message);
  });

  it('with --force, the primary moves and stays, but that is no success', async () => {
    cluster.proxyFailures = () => [shutOut('pg02')];
    const { status, message } = await run({ force: true });
    assert.deepEqual([status, cluster.primary], [5, 'pg02']);
    assert.ok(message.endsWith(switchoverResult('way-back-not-tried', [], BACK).text), message);
  });
});

describe('what can end single clients', () => {
  const findings = async (more: Partial<ProxyRehearsal>, isOutage = false) => {
    cluster.proxies.put(proxyOf('app01', { rehearsal: { failures: [], ...more } }));
    const context = cluster.context();
    await examine(context, never, 0);
    const facts = context.facts ?? assert.fail();
    const data = (all: readonly Finding[]): unknown[] =>
      all.map(({ weight, code, values }) => [weight, code, values]);
    return {
      status: data(statusFindings(facts, () => true)),
      pause: data(pauseFindings(facts, 25_000, isOutage)),
    };
  };
  const limit = (setting: string, seconds: number, entry = '') => ({
    setting,
    entry,
    limit: seconds * 1_000,
  });

  it('a closed login is a notice', async () => {
    const closedLogins = [{ about: 'lease to the database shop', why: 'the role has NOLOGIN' }];
    const logins = closedLogins.map(({ about, why }) => ({ about, why: foreign(why) }));
    for (const found of Object.values(await findings({ closedLogins })))
      assert.deepEqual(found, [['notice', 'closed-logins-in-pools', { logins }]]);
  });

  it("PgBouncer's defaults are no finding", async () => {
    const waitLimits = [limit('client_login_timeout', 60), limit('query_wait_timeout', 120)];
    assert.deepEqual(await findings({ waitLimits, holdTimeout: 45_000 }), { status: [], pause: [] });
  });

  it('a switchover names the limits below pause-expiry, and the status those below hold-timeout', async () => {
    const waitLimits = [limit('query_timeout', 5), limit('client_login_timeout', 28)];
    const { status, pause } = await findings({ waitLimits, holdTimeout: 30_000 });
    assert.deepEqual(pause, [
      ['notice', 'wait-limit-below-pause', { limits: waitLimits.slice(0, 1), expiry: 25_000 }],
    ]);
    assert.deepEqual(status, [['notice', 'wait-limit-below-hold', { limits: waitLimits, hold: 30_000 }]]);
  });

  it('an upgrade names only the limits that it cannot lift', async () => {
    const waitLimits = [limit('query_timeout', 5), limit('query_wait_timeout', 9, 'the user app')];
    assert.deepEqual((await findings({ waitLimits }, true)).pause, [
      ['notice', 'wait-limit-below-pause', { limits: waitLimits.slice(1), expiry: 25_000 }],
    ]);
  });
});

describe('the rehearsal in the status', () => {
  const found = async (...weights: readonly Finding['weight'][]): Promise<readonly Finding[]> => {
    const context = cluster.context();
    await examine(context, never, 0);
    const all = statusFindings(context.facts ?? assert.fail(), () => true);
    assert.deepEqual(
      all.map(({ weight }) => weight),
      weights,
    );
    return all;
  };

  it('a failure is a problem on the standby that would be promoted, and a note on another', async () => {
    await found();
    stored([shutOut('pg02'), shutOut('pg03')]);
    assertFound(
      await found('forbids', 'notice'),
      ['clients-cannot-connect', ['pg02']],
      ['clients-cannot-connect', ['pg03']],
    );
  });

  it('a thousand proxies with the same failure make one finding, in whatever words', async () => {
    const by = Array.from({ length: 1_000 }, (_, at) => `app${at + 1_000}`);
    for (const id of by) stored([{ ...shutOut('pg02'), why: `no answer for ${id}` }], id);
    assertFound(await found('forbids'), ['clients-cannot-connect', ['pg02'], { by }]);
  });

  it('each cause has its own finding, whatever the words say', async () => {
    const failure = { ...shutOut('pg02'), about: 'probe-user', why: 'password authentication failed' };
    stored([failure]);
    stored([{ ...failure, cause: 'password' }], 'app02');
    assertFound(
      await found('forbids', 'forbids'),
      ['probe-login-fails', ['pg02'], { by: ['app01'], cause: undefined }],
      ['probe-login-fails', ['pg02'], { by: ['app02'], cause: 'password' }],
    );
  });

  it('proxies that could not follow any new primary are a problem, and all are among its hosts', async () => {
    const ids = Array.from({ length: 7 }, (_, at) => `app0${at + 1}`);
    for (const id of ids) stored([{ part: 'route', member: '', about: 'ini', why: 'the disk is full' }], id);
    assertFound(await found('forbids'), ['route-cannot-change', ids, { error: foreign('the disk is full') }]);
  });

  it('a pool that lives on its old connections is a problem', async () => {
    stored([{ part: 'pool', member: '', about: 'app', why: 'closed' }]);
    assertFound(await found('forbids'), [
      'pool-cannot-reconnect',
      ['app01'],
      { about: ['app'], error: foreign('closed') },
    ]);
  });

  it('a library is a problem only if the primary has it', async () => {
    const lacks = (member: string): Failure => ({
      part: 'library',
      member,
      about: 'shop',
      why: 'missing',
      lacks: 'postgis',
    });
    cluster.nodeFailures = (node) => (node === 'pg02' ? [lacks(node)] : []);
    assertFound(await found('forbids'), ['database-lacks-file', ['pg02'], { about: ['shop'] }]);
    cluster.nodeFailures = (node) => [lacks(node)];
    await found('notice', 'notice', 'notice');
  });

  it('a member whose rehearsal hangs is not taken for a good one', async () => {
    cluster.nodeFailures = (node) => (node === 'pg02' ? assert.fail('the disk hangs') : []);
    assertFound(await found('forbids'), [
      'rehearsal-unanswered',
      ['pg02'],
      { error: foreign('the disk hangs') },
    ]);
  });
});
