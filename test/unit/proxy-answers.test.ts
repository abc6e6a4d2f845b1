import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { HealthAnswer } from '../../src/domain/checks/health.js';
import { ProxyAnswers } from '../../src/proxy/proxy-answers.js';
import { RouteApplier } from '../../src/proxy/routing/route-applier.js';
import { monotonic } from '../../src/util/time/clock.js';
import { FakeConfig } from '../fakes/bouncer-config.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeViews } from '../fakes/views.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const FIRST = '10.0.0.1';
const SECOND = '10.0.0.2';

describe('the health checks of a proxy', () => {
  let routes: FakeRoutes;
  let config: FakeConfig;
  let bouncer: FakeBouncer;
  let reasons: string[];
  let proxy: RouteApplier;
  let answers: ProxyAnswers;
  let turns: number;
  let stop: AbortController;
  let running: Promise<void>;

  beforeEach(() => {
    routes = new FakeRoutes();
    config = new FakeConfig();
    bouncer = new FakeBouncer([], 'a');
    bouncer.file = config.read;
    reasons = [];
    turns = 0;
    stop = new AbortController();
    proxy = new RouteApplier({
      ...{ routes, bouncers: [bouncer], config, views: new FakeViews(), log: new FakeLog() },
      ...{ retryInterval: 20, lookInterval: 10, onIteration: () => (turns += 1) },
    });
    answers = new ProxyAnswers({ proxy, reasons: () => reasons });
    running = proxy.run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  const says = (check: () => HealthAnswer, ok: boolean, text: RegExp): Promise<void> =>
    eventually(() => check().ok === ok && text.test(check().text), {
      what: `the health check ${ok ? 'succeeds' : 'fails'} and its response matches /${text.source}/`,
    });
  const primary = (): HealthAnswer => answers.primary();

  it('fail while the running proxy does not know the primary yet', async () => {
    assert.match(primary().text, /has not read the address of the primary/);
    assert.equal(answers.ready().ok, false);
    await eventually(() => turns > 2);
  });

  it('succeed when every PgBouncer points to the published primary', async () => {
    routes.put(FIRST);
    await says(primary, true, /points to the primary 10\.0\.0\.1 \(revision 1\)$/);
    assert.equal(answers.ready().ok, true);
    assert.deepEqual([...proxy.reloads], [['a', 1]]);
    assert.equal(proxy.writes, 1);
    await stays(() => primary().ok, 50);
  });

  it('succeed while clients are paused for a switchover', async () => {
    routes.put(FIRST);
    await says(primary, true, /\(revision 1\)$/);
    reasons = ['request:S1'];
    await says(primary, true, /clients are paused \(reason: request:S1\)$/);
  });

  it('fail with a reason while the proxy cannot point PgBouncer to a new primary', async () => {
    routes.put(FIRST);
    await says(primary, true, /\(revision 1\)$/);
    config.failure = new PgcmError('unavailable', 'the disk is full');
    routes.put(SECOND);
    await says(
      primary,
      false,
      /not every PgBouncer points to the primary 10\.0\.0\.2 \(revision 2\) yet: .*the disk is full/,
    );
    assert.ok(proxy.failures.of('config') > 0);
    config.failure = undefined;
    await says(primary, true, /points to the primary 10\.0\.0\.2/);
  });

  it('fail when PgBouncer cannot be reached', async () => {
    routes.put(FIRST);
    await says(primary, true, /\(revision 1\)$/);
    bouncer.stop();
    await says(
      primary,
      false,
      /did not answer or did not point to the primary 10\.0\.0\.1 \(revision 1\): ./,
    );
    assert.equal(answers.ready().ok, false);
    assert.ok(proxy.failures.of('bouncer') > 0);
  });

  it('/primary fails if the last successful check of PgBouncer was more than 2 s ago', async () => {
    routes.put(FIRST);
    await says(primary, true, /\(revision 1\)$/);
    const { state, published, verified } = proxy;
    const old = new ProxyAnswers({
      proxy: { state, published, verified, verifiedAt: monotonic() - 2_100 },
      reasons: () => [],
    });
    assert.match(old.primary().text, /at the last successful check, but that was [\d.]+s ago/);
    assert.equal(old.primary().ok, false);
    assert.equal(old.ready().ok, true);
  });
});
