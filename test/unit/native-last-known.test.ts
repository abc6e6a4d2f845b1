import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { lacksStandby } from '../../src/member/observe/cut-off.js';
import { LastKnownKeeper } from '../../src/member/duties/last-known-keeper.js';
import { SharedState } from '../../src/member/shared.js';
import { parseAddress } from '../../src/domain/address.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { LastKnown } from '../../src/domain/replication/last-known.js';
import { barrierAround, listOf } from '../../src/domain/replication/synchronous-names.js';
import { LastKnownFile } from '../../src/adapters/postgres/replication/last-known-file.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const pg01 = { name: 'pg01', address: parseAddress('10.0.0.1'), port: 5432 };
const known: LastKnown = {
  ...{ system: '7', counter: 5, highest: 3, primary: pg01 },
  ...{ entitled: ['pg01', 'pg02'], maintenance: false },
};

/** The state of a member that has just started. etcd sends nothing until `run` is called. */
async function started(member: string, lastKnown: LastKnown | undefined): Promise<SharedState> {
  const coordination = { members: [], reports: [], moves: [], maintenance: false };
  const shared = new SharedState({
    member,
    record: { follow: () => Promise.resolve() },
    coordination: { follow: (tell) => Promise.resolve(coordination).then(tell) },
    memory: {
      read: () => Promise.resolve({ system: '7', timeline: 3, counter: 5 }),
      write: () => Promise.resolve(),
    },
    heardAt: () => undefined,
    onChange: () => undefined,
  });
  await shared.recall(never, lastKnown);
  return shared;
}

describe('a member that starts while etcd is down', () => {
  it('knows its primary, but has no record that would allow a promotion or a repair', async () => {
    const shared = await started('pg02', known);
    assert.deepEqual(shared.source, pg01);
    assert.deepEqual(
      [shared.record, shared.trusted, shared.upstream('pg01')],
      [undefined, undefined, undefined],
    );
  });

  it('does not stream from itself, from a replaced primary, or from another cluster', async () => {
    assert.equal((await started('pg01', known)).source, undefined);
    assert.equal((await started('pg02', { ...known, highest: 2 })).source, undefined);
    assert.equal((await started('pg02', { ...known, system: '8' })).source, undefined);
  });

  it('stays in maintenance mode until etcd says otherwise', async () => {
    const shared = await started('pg02', { ...known, maintenance: true });
    assert.equal(shared.maintenance, true);
    await shared.run(never);
    assert.equal(shared.maintenance, false);
  });

  const outdated = { ...known, counter: 4 };
  const cases = [
    ['its entitled standby streams', known, listOf(['pg02']), ['pg02'], false],
    ['its entitled standby is gone', known, listOf(['pg02']), ['pg03'], true],
    ['its standby is gone, and somebody has cleared the list', known, '', [], true],
    ['its standby is gone, and an older build has stored nothing', undefined, listOf(['pg02']), [], true],
    ['it has no standby, and an older build has stored nothing', undefined, '', [], false],
    ['its standby was no longer entitled', outdated, '', [], false],
    ['its promotion was not confirmed', outdated, barrierAround([]), [], true],
  ] as const;
  for (const [what, lastKnown, names, streaming, expected] of cases) {
    it(`is ${expected ? '' : 'not '}a cut-off primary if ${what}`, async () => {
      const local = { standbys: () => Promise.resolve({ names, streaming }) };
      assert.equal(await lacksStandby('pg01', await started('pg01', lastKnown), local, never), expected);
    });
  }
});

describe('storing the last known state', () => {
  let folder: string;
  let path: string;
  let file: LastKnownFile;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'pgcm-last-known-'));
    path = join(folder, 'last-known');
    file = new LastKnownFile(folder, 30_000);
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('the file has format 1, and keeps the fields of later builds', async () => {
    assert.equal(await file.read(never), undefined);
    writeFileSync(path, JSON.stringify({ later: true }));
    await file.write(known, never);
    assert.deepEqual(await file.read(never), known);
    assert.deepEqual(JSON.parse(readFileSync(path, 'utf8')), { later: true, format: 1, ...known });
  });

  it('a file of a newer format is neither used nor overwritten', async () => {
    const text = JSON.stringify({ ...known, format: 2 });
    writeFileSync(path, text);
    await assert.rejects(file.read(never), /has format 2/);
    await assert.rejects(file.write(known, never), /has format 2/);
    assert.equal(readFileSync(path, 'utf8'), text);
  });

  it('a damaged file does not prevent the start, and is replaced', async () => {
    writeFileSync(path, '{"sys');
    const shared = await started('pg02', undefined);
    assert.equal(
      await new LastKnownKeeper({ shared, store: file, log: new FakeLog() }).recall(never),
      undefined,
    );
    await file.write(known, never);
    assert.deepEqual(await file.read(never), known);
  });

  it('a slow read does not count as a missing file', async () => {
    const store = {
      read: () => Promise.reject(new PgcmError('timed-out', 'slow')),
      write: () => Promise.resolve(),
    };
    const keeper = new LastKnownKeeper({
      shared: await started('pg02', undefined),
      store,
      log: new FakeLog(),
    });
    await assert.rejects(keeper.recall(never), /slow/);
  });

  it('nothing is written during a promotion, except for a change of maintenance mode', async () => {
    const record: Entitlement = {
      ...{ system: '7', counter: 6, primary: 'pg01', timeline: 3, highest: 4 },
      ...{ claim: { member: 'pg02', timeline: 4 }, entitled: new Map([['pg01', 0n]]) },
    };
    const shared = {
      ...{ trusted: record, isClaimed: true, upstream: () => pg01 },
      seen: { system: '7', timeline: 4, counter: 6 },
      coordination: { members: [], reports: [], moves: [], maintenance: false },
    };
    const written: LastKnown[] = [];
    const store = {
      read: () => Promise.resolve(known),
      write: (next: LastKnown) => Promise.resolve(void written.push(next)),
    };
    const keeper = new LastKnownKeeper({ shared, store, log: new FakeLog() });
    const stop = new AbortController();
    await keeper.recall(never);
    const running = keeper.run(stop.signal);
    try {
      await setImmediate();
      assert.equal(written.length, 0);
      shared.coordination.maintenance = true;
      keeper.wake();
      await setImmediate();
      assert.deepEqual(
        written.map(({ maintenance, primary }) => [maintenance, primary]),
        [[true, undefined]],
      );
      Object.assign(shared, { trusted: { ...record, counter: 7, claim: undefined }, isClaimed: false });
      keeper.wake();
      await eventually(() => written.at(-1)?.counter === 7);
    } finally {
      stop.abort();
      await running;
    }
  });
});
