import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { parseAddress, type Address } from '../../src/domain/address.js';
import { REVISION_ROW } from '../../src/domain/cluster/services.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { ClientRole } from '../../src/domain/routing/client-names.js';
import { ClientList } from '../../src/proxy/pools/client-list.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('the userlist.txt of PgBouncer', () => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-clients-'));
  after(() => rmSync(folder, { recursive: true }));

  it('contains the PgBouncer admin and the PostgreSQL roles, and is reloaded after a change', async () => {
    const file = join(folder, 'userlist.txt');
    const stop = new AbortController();
    const bouncer = new FakeBouncer();
    let afterReload = 0;
    const list = new ClientList({
      ...{ file, bouncers: [bouncer], log: new FakeLog() },
      admin: { name: 'pgbouncer', secret: 'pa"ss' },
      primary: () => parseAddress('10.0.0.1'),
      ask: (): Promise<readonly ClientRole[]> =>
        Promise.resolve([{ name: 'app', secret: 'SCRAM-SHA-256$4096:x' }]),
      afterReload: () => Promise.resolve(void (afterReload += 1)),
    });
    const running = list.run(stop.signal);
    await eventually(() => afterReload === 1);
    stop.abort();
    await running;
    assert.equal(readFileSync(file, 'utf8'), '"pgbouncer" "pa""ss"\n"app" "SCRAM-SHA-256$4096:x"\n');
  });

  it('confirms a revision of pgcm database only when every PgBouncer has read it', async () => {
    const [file, stop] = [join(folder, 'revision.txt'), new AbortController()];
    let isPaused = true;
    const list = new ClientList({
      ...{ file, bouncers: [new FakeBouncer()], log: new FakeLog(), isPaused: () => isPaused },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => Promise.resolve([{ name: REVISION_ROW, secret: '7' }]),
      afterReload: () => Promise.resolve(),
    });
    const running = list.run(stop.signal);
    await eventually(() => !list.awaitsRoles.value);
    await stays(() => list.revision.value === undefined, 6_000);
    isPaused = false;
    await eventually(() => list.revision.value === 7, { limit: 10_000 }).finally(() => stop.abort());
    await running;
    assert.equal(readFileSync(file, 'utf8'), '"pgbouncer" "x"\n');
  });

  it('begins a round for an announced change, and confirms it or says why it cannot', async () => {
    const stop = new AbortController();
    let [announce, error]: [(change: string) => void, PgcmError | undefined] = [() => undefined, undefined];
    const list = new ClientList({
      ...{ file: join(folder, 'told.txt'), bouncers: [new FakeBouncer()], log: new FakeLog() },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => Promise.resolve([]),
      copyRules: () => Promise.resolve({ isWritten: true, error }),
      changes: (onChange) => Promise.resolve(void (announce = onChange)),
      afterReload: () => Promise.resolve(),
    });
    const running = list.run(stop.signal);
    try {
      await eventually(() => !list.awaitsRoles.value);
      assert.equal(list.copy.value.mode, 'rounds');
      announce('7');
      await eventually(() => list.copy.value.change === '7', { limit: 500 });
      error = new PgcmError('timed-out', 'no rules');
      announce('8');
      await eventually(() => list.copy.value.error !== undefined, { limit: 8_000 });
      assert.equal(list.copy.value.change, '7');
      error = undefined;
      await eventually(() => list.copy.value.change === '8', { limit: 8_000 });
      assert.deepEqual(list.copy.value, { mode: 'told', change: '8', error: undefined });
    } finally {
      stop.abort();
      await running;
    }
  });

  it('keeps a removed role, with an unknown password, until PgBouncer has loaded rules without it', async () => {
    const [file, stop] = [join(folder, 'leaving.txt'), new AbortController()];
    writeFileSync(file, '"pgbouncer" "x"\n"gone" "tea"\n');
    let isPaused = true;
    const list = new ClientList({
      ...{ file, bouncers: [new FakeBouncer()], log: new FakeLog(), isPaused: () => isPaused },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => Promise.resolve([]),
      copyRules: () => Promise.resolve({ isWritten: true }),
      afterReload: () => Promise.resolve(),
    });
    const running = list.run(stop.signal);
    try {
      await eventually(() => !list.awaitsRoles.value);
      await stays(() => /^"gone" "[\da-f-]{36}"$/m.test(readFileSync(file, 'utf8')), 6_000);
      isPaused = false;
      await eventually(() => readFileSync(file, 'utf8') === '"pgbouncer" "x"\n', { limit: 10_000 });
    } finally {
      stop.abort();
      await running;
    }
  });

  it('shows that logins are slow until the primary answers, even with an error', async () => {
    const stop = new AbortController();
    let code: 'timed-out' | 'unavailable' = 'timed-out';
    const list = new ClientList({
      ...{ file: join(folder, 'slow.txt'), bouncers: [], log: new FakeLog() },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => Promise.reject(new PgcmError(code, 'no login')),
      afterReload: () => Promise.resolve(),
    });
    const running = list.run(stop.signal);
    await eventually(() => list.areLoginsSlow);
    await stays(() => list.areLoginsSlow, 12_000);
    code = 'unavailable';
    await eventually(() => !list.areLoginsSlow).finally(() => stop.abort());
    await running;
  });

  it('is written as soon as there is a route, and is awaited until PgBouncer has read it', async () => {
    const stop = new AbortController();
    const route = new Latest<Address | undefined>(undefined);
    const awaited: boolean[] = [];
    const list: ClientList = new ClientList({
      ...{
        file: join(folder, 'first.txt'),
        bouncers: [new FakeBouncer()],
        log: new FakeLog(),
        route,
        interval: 2_000_000_000,
      },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => route.value,
      ask: () => Promise.resolve([]),
      afterReload: () => Promise.resolve(void awaited.push(list.awaitsRoles.value)),
    });
    const running = list.run(stop.signal);
    route.set(parseAddress('10.0.0.1'));
    await eventually(() => !list.awaitsRoles.value, { limit: 500 }).finally(() => stop.abort());
    await running;
    assert.deepEqual(awaited, [true]);
  });

  it('reaches every PgBouncer while one of them is down, and that one when it is back', async () => {
    const stop = new AbortController();
    const [down, up] = [new FakeBouncer(), new FakeBouncer()];
    const reload = down.reload.bind(down);
    down.reload = () => Promise.reject(new PgcmError('unavailable', 'no answer'));
    const reloaded: unknown[] = [];
    const list = new ClientList({
      ...{ file: join(folder, 'two.txt'), bouncers: [down, up], log: new FakeLog(), interval: 5 },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => Promise.resolve([]),
      afterReload: (bouncer) => Promise.resolve(void reloaded.push(bouncer === up ? 'up' : 'down')),
    });
    const running = list.run(stop.signal);
    try {
      await eventually(() => reloaded.length === 1);
      down.reload = reload;
      await eventually(() => reloaded.length === 2);
    } finally {
      stop.abort();
      await running;
    }
    assert.deepEqual(reloaded, ['up', 'down']);
  });

  it('follows new passwords while the rules cannot be copied, and is reloaded when only the rules change', async () => {
    const stop = new AbortController();
    let [isBroken, reloads] = [true, 0];
    const list = new ClientList({
      ...{ file: join(folder, 'rules.txt'), bouncers: [new FakeBouncer()], log: new FakeLog(), interval: 5 },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => Promise.resolve([]),
      copyRules: () =>
        isBroken
          ? Promise.reject(new PgcmError('invalid-answer', 'no'))
          : Promise.resolve({ isWritten: true }),
      afterReload: () => Promise.resolve(void (reloads += 1)),
    });
    const running = list.run(stop.signal);
    try {
      await eventually(() => reloads === 1);
      isBroken = false;
      await eventually(() => reloads > 1);
    } finally {
      stop.abort();
      await running;
    }
  });

  it('is not reloaded when the proxy restarts and finds the same roles', async () => {
    const file = join(folder, 'unchanged.txt');
    writeFileSync(file, '"pgbouncer" "x"\n');
    const stop = new AbortController();
    let [asked, reloads] = [0, 0];
    const list = new ClientList({
      ...{ file, bouncers: [new FakeBouncer()], log: new FakeLog() },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => {
        asked += 1;
        // Stop at the second request for the roles. By then, the proxy has processed the first answer.
        if (asked === 2) stop.abort();
        return Promise.resolve([]);
      },
      afterReload: () => Promise.resolve(void (reloads += 1)),
    });
    await list.run(stop.signal);
    assert.equal(reloads, 0);
  });

  it('stays as it is while the primary does not answer', async () => {
    const file = join(folder, 'other.txt');
    writeFileSync(file, 'the old list');
    const stop = new AbortController();
    let asked = 0;
    const list = new ClientList({
      ...{ file, bouncers: [], log: new FakeLog() },
      admin: { name: 'pgbouncer', secret: 'x' },
      primary: () => parseAddress('10.0.0.1'),
      ask: () => {
        asked += 1;
        return Promise.reject(new PgcmError('unavailable', 'no answer'));
      },
      afterReload: () => Promise.resolve(),
    });
    const running = list.run(stop.signal);
    await eventually(() => asked === 1);
    stop.abort();
    await running;
    assert.equal(readFileSync(file, 'utf8'), 'the old list');
  });
});
