import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { statusFindings } from '../../src/checks/findings/all.js';
import { pauseFindings } from '../../src/checks/findings/proxies.js';
import { UNSAVED, type Failure, type ProxyRehearsal } from '../../src/domain/checks/rehearsal.js';
import { dryRun } from '../../src/operations/switchover/dry-run.js';
import { examine } from '../../src/operations/switchover/examine.js';
import { switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { switchOverOrBack } from '../../src/operations/switchover/way-back.js';
import { proxyOf } from '../fakes/proxies.js';
import { leftovers, never, nothing, sigint } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { describeWeighed, type Finding } from '../../src/domain/checks/finding.js';

useVirtualTime({ limit: 60_000 });

const shutOut = (member: string): Failure => ({ part: 'clients', member, about: '', why: 'no answer' });
const noLogin = (member: string): Failure => ({ part: 'database', member, about: 'shop', why: 'no locale' });

let cluster: FakeCluster;
beforeEach(() => {
  cluster = new FakeCluster();
  cluster.proxiesRepeat = true;
  cluster.proxyFailures = () => [];
  cluster.join('app01');
});

const run = (options: Parameters<FakeCluster['context']>[0] = {}) =>
  switchOverOrBack(cluster.context(options), { signal: never, of: () => sigint }, switchoverSteps);

/** What the proxy has found in its last regular round. */
function stored(failures: readonly Failure[], id = 'app01'): void {
  cluster.proxies.put(proxyOf(id, { repeatsPauses: true, rehearsal: { failures } }));
}

describe('the rehearsal before a switchover', () => {
  it('refuses a target that the clients of a proxy cannot reach, although the last regular round passed', async () => {
    cluster.proxyFailures = () => [shutOut('pg02')];
    const { status, message } = await run();
    assert.equal(status, 3);
    assert.match(message, /pg02: the clients of proxy app01 cannot connect to this member: no answer/);
    assert.deepEqual(
      [cluster.primary, cluster.deeds.filter((deed) => deed.startsWith('pause'))],
      ['pg01', []],
    );
    assert.deepEqual(leftovers(cluster), nothing);
  });

  it('does not refuse for a file that the primary lacks too, in whichever database it has noticed that', async () => {
    cluster.nodeFailures = (member) => [
      { part: 'library', member, about: `db_${member}`, why: 'no postgis' },
    ];
    assert.equal((await run()).status, 0);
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
    assert.match((await run()).message, /pg02: a login to the database shop fails: no locale/);
    assert.equal(cluster.primary, 'pg01');
  });

  it('refuses a target that the old primary could not follow', async () => {
    cluster.nodeFailures = (node) =>
      node === 'pg01' ? [{ part: 'replication', member: 'pg02', about: '', why: 'wrong password' }] : [];
    assert.match(
      (await run()).message,
      /pg02: pg01 cannot open a new replication connection.*wrong password/,
    );
    assert.equal(cluster.primary, 'pg01');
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

  it('is not asked of any proxy while one of the first release runs, which would then never pause', async () => {
    cluster.proxiesRepeat = false;
    cluster.proxyFailures = undefined;
    cluster.join('app02');
    assert.equal((await run()).status, 0);
    assert.deepEqual(
      cluster.requests.written.map(({ phase }) => phase),
      ['pause', 'release'],
    );
  });
});

describe('the rehearsal after the move', () => {
  const breaksAfterMove = (failures: readonly Failure[]): void => {
    cluster.proxyFailures = () => (cluster.timeline > 1 ? failures : []);
  };

  it('moves the primary back if clients cannot use the new one, and reports no success', async () => {
    breaksAfterMove([shutOut('pg02')]);
    const { status, message } = await run();
    assert.deepEqual([status, cluster.primary], [5, 'pg01']);
    assert.match(message, /clients cannot use it: .*proxy app01.*; pgcm has moved the primary back to pg01$/);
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
    assert.match(message, /pg01 has the same problem now/);
  });

  it('says why if the way back is not safe', async () => {
    breaksAfterMove([shutOut('pg02')]);
    cluster.inspections.set('pg01', ({ postgres, ...found }) => ({
      ...found,
      postgres: postgres && { ...postgres, receiving: false },
    }));
    const { status, message } = await run();
    assert.deepEqual([status, cluster.primary], [5, 'pg02']);
    assert.match(message, /tried to move the primary back to pg01: .*receives no WAL/);
  });

  it('with --force, the primary moves and stays, but that is no success', async () => {
    cluster.proxyFailures = () => [shutOut('pg02')];
    const { status, message } = await run({ force: true });
    assert.deepEqual([status, cluster.primary], [5, 'pg02']);
    assert.match(message, /run: pgcm failover --force --to pg01/);
  });
});

describe('what can end single clients', () => {
  const findings = async (more: Partial<ProxyRehearsal>, isOutage = false) => {
    cluster.proxies.put(proxyOf('app01', { repeatsPauses: true, rehearsal: { failures: [], ...more } }));
    const context = cluster.context();
    await examine(context, never, 0);
    const facts = context.facts ?? assert.fail();
    const texts = (all: readonly Finding[]): string =>
      all.map((one) => describeWeighed(one, false)).join('\n');
    return {
      status: texts(statusFindings(facts, () => true)),
      pause: texts(pauseFindings(facts, 25_000, isOutage)),
    };
  };
  const limit = (setting: string, seconds: number, entry = '') => ({
    setting,
    entry,
    limit: seconds * 1_000,
  });

  it('a closed login is a notice', async () => {
    const closedLogins = [{ about: 'lease to the database shop', why: 'the role has NOLOGIN' }];
    for (const text of Object.values(await findings({ closedLogins })))
      assert.match(text, /^notice: proxy app01: .*lease to the database shop \(the role has NOLOGIN\).*$/);
  });

  it("PgBouncer's defaults are no finding", async () => {
    const waitLimits = [limit('client_login_timeout', 60), limit('query_wait_timeout', 120)];
    assert.deepEqual(await findings({ waitLimits, holdTimeout: 45_000 }), { status: '', pause: '' });
  });

  it('a switchover names the limits below pause-expiry, and the status those below hold-timeout', async () => {
    const waitLimits = [limit('query_timeout', 5), limit('client_login_timeout', 28)];
    const { status, pause } = await findings({ waitLimits, holdTimeout: 30_000 });
    assert.match(pause, /^notice: proxy app01: .* query_timeout \(5s\), and .*pause-expiry \(25s\).*$/);
    assert.match(
      status,
      /^notice: .* query_timeout \(5s\), client_login_timeout \(28s\).*hold-timeout \(30s\).*$/,
    );
  });

  it('an upgrade names only the limits that it cannot lift', async () => {
    const waitLimits = [limit('query_timeout', 5), limit('query_wait_timeout', 9, 'the user app')];
    assert.match(
      (await findings({ waitLimits }, true)).pause,
      /towards query_wait_timeout of the user app \(9s\), and/,
    );
  });
});

describe('the rehearsal in the status', () => {
  const found = async (): Promise<readonly string[]> => {
    const context = cluster.context();
    await examine(context, never, 0);
    assert.ok(context.facts);
    return statusFindings(context.facts, () => true).map((finding) => describeWeighed(finding, false));
  };

  it('a failure is a problem on the standby that would be promoted, and a note on another', async () => {
    assert.deepEqual(await found(), []);
    stored([shutOut('pg02'), shutOut('pg03')]);
    assert.deepEqual(
      (await found()).map((text) => text.slice(0, 13)),
      ['forbids: pg02', 'notice: pg03:'],
    );
  });

  it('a thousand proxies with the same failure make one finding', async () => {
    for (let n = 0; n < 1_000; n += 1) stored([shutOut('pg02')], `app${n + 100}`);
    const [text = '', ...more] = await found();
    assert.deepEqual(more, []);
    assert.match(text, /the clients of proxies (app\d+, ){4}app\d+ and 995 more cannot connect/);
  });

  it('a proxy that could not follow any new primary is a problem', async () => {
    stored([{ part: 'route', member: '', about: 'ini', why: 'the disk is full' }]);
    assert.match(
      String(await found()),
      /^forbids: proxy app01: .*could not follow a new primary: the disk is full/,
    );
  });

  it('a pool that lives on its old connections is a problem', async () => {
    stored([{ part: 'pool', member: '', about: 'app to the database shop', why: 'the role has NOLOGIN' }]);
    assert.match(
      String(await found()),
      /^forbids: proxy app01: the login of app .* because the role has NOLOGIN/,
    );
  });

  it('a library is a problem only if the primary has it', async () => {
    const lacks = (member: string): Failure => ({
      part: 'library',
      member,
      about: 'shop',
      why: 'no postgis',
    });
    cluster.nodeFailures = (node) => (node === 'pg02' ? [lacks(node)] : []);
    assert.match(String(await found()), /^forbids: pg02: tables or functions in the database shop fail/);
    cluster.nodeFailures = (node) => [lacks(node)];
    assert.deepEqual(
      (await found()).map((text) => text.slice(0, 6)),
      ['notice', 'notice', 'notice'],
    );
  });

  it('a member whose rehearsal hangs is not taken for a good one', async () => {
    cluster.nodeFailures = (node) => (node === 'pg02' ? assert.fail('the disk hangs') : []);
    assert.match(String(await found()), /^forbids: pg02: pgcm could not try whether.*the disk hangs/);
  });
});
