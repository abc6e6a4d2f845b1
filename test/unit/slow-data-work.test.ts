import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { copyGauge } from '../../src/adapters/postgres/data/copy.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import type { CopyProgress, Server } from '../../src/domain/server.js';
import { DataRepair, type DataRepairOptions } from '../../src/member/act/data-repair.js';
import type { LocalView } from '../../src/member/observe/local-view.js';
import { Advances } from '../../src/util/time/advances.js';
import { plan } from '../../src/operations/plan.js';
import { runToEnd } from '../../src/operations/restore/replay.js';
import { insist } from '../../src/setup/steps.js';
import { Stalled, whileAdvancing } from '../../src/util/time/advancing.js';
import { monotonic } from '../../src/util/time/clock.js';
import { sleep } from '../../src/util/time/deadline.js';
import { memberReport } from '../fakes/checkup.js';
import { FakeLog } from '../fakes/log.js';
import { never } from '../fakes/switchover-run.js';
import { hang } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { operationOf } from '../support/operations.js';

const HOUR = 3_600_000;

useVirtualTime({ limit: 10 * HOUR });

describe('the limit of a phase', () => {
  for (const [kind, phase] of [
    ['restart', 'standby'],
    ['rebuild', 'start'],
    ['maintain', 'rejoin'],
  ] as const) {
    it(`begins again only when the awaited member advances: ${kind}`, async () => {
      const [advances, members] = [new Advances(), ['pg01', 'pg02', 'pg03']];
      const request = {
        id: 'x',
        kind,
        summary: '',
        by: '',
        requestedAt: '',
        members: ['pg02'],
        flags: kind === 'maintain' ? ['on'] : [],
      };
      const waitsAfterAnHour = async (...progress: (string | undefined)[]): Promise<boolean> => {
        await sleep(HOUR, never);
        const reports = members.map((name, at) =>
          memberReport(name, { streams: false, progress: progress[at - 1] }),
        );
        const next = plan({
          operation: operationOf(kind, { ...request, phase, spared: 'pg02' }),
          ...{ spec: EMPTY_SPEC, members, reports, record: undefined, entitled: [], isStrict: false },
          ...{ primary: 'pg01', lastPrimary: 'pg01', timeline: 1, highest: 1, maintenance: false },
          ...{ waited: monotonic(), sinceProgress: advances.see(reports), late: 0, now: '' },
          ...{ pause: { kind: 'none' }, trial: { kind: 'none' } },
        });
        return next.kind === 'wait';
      };
      assert.equal(await waitsAfterAnHour('at 1', 'at 1'), true);
      assert.equal(await waitsAfterAnHour('at 2', 'at 1'), true);
      assert.equal(await waitsAfterAnHour('at 2', 'at 2'), false);
      assert.equal(await waitsAfterAnHour(undefined, 'at 3'), false);
    });
  }
});

describe('a copy', () => {
  const wait = (progress: CopyProgress | undefined, effort: () => number) =>
    whileAdvancing({ what: 'copy', gauge: copyGauge(() => progress, effort), stall: 4_000 }, never, (on) =>
      sleep(10_000, on),
    );

  it("may be idle during the primary's checkpoint, and silent during its final sync", async () => {
    assert.equal(await wait(undefined, () => 0), 'elapsed');
    assert.equal(await wait({ copied: 9, total: 9 }, monotonic), 'elapsed');
  });

  it('ends if only WAL arrives, or if its sync hangs', async () => {
    await assert.rejects(wait({ copied: 5, total: 9 }, monotonic), Stalled);
    await assert.rejects(
      wait({ copied: 9, total: 9 }, () => 0),
      Stalled,
    );
  });

  it('waits for a silent primary only until another member has replaced it', async () => {
    const shared = {
      trusted: { primary: 'pg01', entitled: new Map() },
      upstream: (name: string) => ({ name }),
      see: () => undefined,
    };
    const server: Pick<Server, 'copy'> = { copy: (_from, _onProgress, signal) => hang(signal) };
    const store = {
      read: () => Promise.resolve({ kind: 'record', record: { entitled: new Map() } }),
      write: () => Promise.resolve({ kind: 'made' }),
    };
    const options = {
      member: 'pg03',
      shared,
      server,
      store,
      onIteration: () => undefined,
      log: new FakeLog(),
    };
    const repair = new DataRepair(options as unknown as DataRepairOptions, () => false);
    setTimeout(() => (shared.trusted.primary = 'pg02'), 10_000);
    await assert.rejects(
      repair.fill('pg01', { state: 'empty' } as LocalView, never),
      /pg02 has replaced pg01/,
    );
  });
});

describe('the replay of a restore', () => {
  const outageAfter = (file: number): string =>
    `LOG:  restored log file "${String(file).padStart(24, '0')}" from archive\nFATAL:  could not restore file`;

  /** Each start ends with the next of these logs. After the last one, the server gets ready. */
  async function replayWith(...logs: string[]): Promise<[boolean, number]> {
    let starts = 0;
    const server = {
      data: '/nonexistent',
      log: () => Promise.resolve(logs[starts - 1] ?? ''),
      untilReady: () =>
        logs[starts - 1] === 'stall'
          ? Promise.reject(new Stalled('replay', 1))
          : Promise.resolve(starts > logs.length),
    };
    return [await runToEnd(server, () => Promise.resolve(void (starts += 1)), never), starts];
  }

  it('continues after interruptions while it gets further', async () => {
    assert.deepEqual(await replayWith('stall', ...[1, 2, 3, 4].map(outageAfter)), [true, 6]);
  });

  it('ends if it gets no further, and at once after another failure', async () => {
    assert.deepEqual(await replayWith(...[1, 1, 1, 1].map(outageAfter)), [false, 3]);
    await assert.rejects(replayWith('stall', 'stall', 'stall'), Stalled);
    assert.deepEqual(await replayWith('PANIC:  invalid page'), [false, 1]);
  });
});

it('a step of the setup waits while its work advances, and then gives advice', async () => {
  const end = monotonic() + 10_000;
  const advancing = { gauge: () => Math.min(end, monotonic()), stall: 2_000 };
  await assert.rejects(
    insist('starting', advancing, () => Promise.resolve(false), 'Read the log', never),
    /starting: no progress for 2s. Read the log/,
  );
  assert.ok(monotonic() > end);
});
