import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { Route } from '../../src/domain/routing/route.js';
import { OutputUpdater } from '../../src/proxy/outputs/output-updater.js';
import type { RouteState } from '../../src/proxy/routing/route-applier.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeLog } from '../fakes/log.js';
import { FakeOutput } from '../fakes/output.js';
import { topologyOf } from '../fakes/topologies.js';
import { FakeViews } from '../fakes/views.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const FIRST = '10.77.0.11';
const SECOND = '10.77.0.12';

/**
 * An output is a file that the proxy writes for another program, such as HAProxy. The route is the published address of
 * the primary.
 */
describe('the updater of a proxy output', () => {
  let output: FakeOutput;
  let states: Latest<RouteState>;
  let views: FakeViews;
  let log: FakeLog;
  let updater: OutputUpdater;
  let stop: AbortController;
  let running: Promise<void>;

  const route = (address: string, revision: bigint): Route => ({ address: parseAddress(address), revision });
  const failing = (of: Route): RouteState => ({ kind: 'failing', route: of, attempt: 1, problems: ['x'] });

  beforeEach(() => {
    output = new FakeOutput();
    states = new Latest<RouteState>({ kind: 'waiting' });
    views = new FakeViews();
    log = new FakeLog();
    stop = new AbortController();
    updater = new OutputUpdater({
      output,
      states,
      views,
      log,
      backoff: { min: 5, max: 10 },
      lookInterval: 5,
    });
    running = updater.run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  it('applies each new route, even if PgBouncer fails to apply it', async () => {
    await stays(() => output.attempts === 0, 20);
    states.set(failing(route(FIRST, 1n)));
    await eventually(() => output.applied.length === 1);
    states.set(failing(route(SECOND, 2n)));
    await eventually(() => output.applied.length === 2);
    assert.deepEqual(output.applied, [FIRST, SECOND]);
    await eventually(() => updater.state.value.revision === 2n);
    assert.deepEqual(updater.state.value, { name: 'fake', revision: 2n, error: '' });
  });

  it('lets PgBouncer apply a new route first, but waits only a short time for PgBouncer', async () => {
    const first = route(FIRST, 1n);
    states.set({ kind: 'applying', route: first, attempt: 0 });
    await stays(() => output.attempts === 0, 50);
    states.set(failing(first));
    await eventually(() => output.applied.length === 1);
    states.set({ kind: 'applying', route: route(SECOND, 2n), attempt: 0 });
    await eventually(() => output.applied.length === 2);
  });

  it('updates the output when standbys come or go, but not when only the timeline changes', async () => {
    states.set(failing(route(FIRST, 1n)));
    await eventually(() => output.applied.length === 1);
    views.topology = topologyOf('pg01');
    await eventually(() => output.applied.length === 2);
    assert.deepEqual(output.applied, [FIRST, `${FIRST} pg02 pg03`]);
    views.topology = { ...topologyOf('pg01'), timeline: 7 };
    await stays(() => output.attempts === 2, 30);
  });

  it('retries after an error, and logs the error and the recovery once each', async () => {
    output.failure = new PgcmError('refused', 'the check refuses it');
    states.set(failing(route(FIRST, 1n)));
    await eventually(() => output.attempts > 4);
    assert.equal(log.of(events.outputError).length, 1);
    assert.equal(updater.state.value.error, 'the check refuses it');
    output.failure = undefined;
    await eventually(() => updater.state.value.error === '');
    assert.equal(log.of(events.outputRecovered).length, 1);
    assert.deepEqual(output.applied, [FIRST]);
  });

  it('aborts a hung update when a newer route arrives', async () => {
    output.hangs = true;
    states.set(failing(route(FIRST, 1n)));
    await eventually(() => output.attempts === 1);
    await stays(() => output.attempts === 1, 30);
    output.hangs = false;
    states.set(failing(route(SECOND, 2n)));
    await eventually(() => output.applied.length === 1);
    assert.deepEqual(output.applied, [SECOND]);
    assert.equal(log.of(events.outputError).length, 0);
  });

  it('logs an error if a new template is invalid and the old template stays in use', async () => {
    output.staleTemplate = 'template:1:1: why';
    states.set(failing(route(FIRST, 1n)));
    await eventually(() => log.of(events.templateError).length === 1);
  });
});
