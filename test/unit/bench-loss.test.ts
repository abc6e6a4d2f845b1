import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { firstCommit, type LossResult } from '../../bench/loss/lose.js';
import { lossFigures, lossEvents, summariseLosses } from '../../bench/loss/loss-figures.js';
import { fencingIn } from '../../bench/loss/fencing.js';
import { mostPerClient } from '../../bench/common/measure.js';
import type { Ack, Failure } from '../../bench/load/records.js';
import type { HostStatus } from '../../playground/protocol.js';

const pg = (name: string): HostStatus => ({
  name,
  kind: 'postgres',
  address: `10.77.0.1${name.at(-1) ?? ''}`,
  power: 'on',
  fenced: false,
  started: true,
  cable: 'plugged',
  since: '',
});

function ack(client: number, id: number, sent: number, done: number): Ack {
  return { kind: 'ack', client, id, sent, done };
}

function failure(client: number, id: number, done: number): Failure {
  return { kind: 'failure', client, during: 'statement', id, sent: 1_000, done, message: 'gone' };
}

/**
 * A benchmark run with two clients. The primary fails at t = 1,000 ms, and another node starts accepting writes at t =
 * 3,000 ms.
 */
function loss(changes: Partial<LossResult> = {}): LossResult {
  return {
    before: { primary: pg('pg01'), sync: pg('pg02'), timeline: 1 },
    faultTime: { from: 1_000, to: 1_010 },
    primary: pg('pg02'),
    writable: 3_000,
    targets: [{ name: 'app01', host: '10.77.0.101', port: 6432, clients: 2 }],
    window: { from: 0, to: 5_000 },
    acks: [ack(0, 1, 980, 990), ack(1, 2, 985, 1_020), ack(0, 3, 1_000, 3_120), ack(1, 5, 3_120, 3_130)],
    failures: [failure(1, 4, 3_100)],
    present: new Set([1, 2, 3, 5]),
    fencing: undefined,
    daemons: [],
    ...changes,
  };
}

describe('the benchmark for the loss of a standby', () => {
  it('does not take a statement that was sent before the failure as a sign of recovery', () => {
    const early = ack(0, 1, 995, 1_012);
    assert.equal(firstCommit(pg('pg01'), [early], 1_010), undefined);
    assert.equal(firstCommit(pg('pg01'), [early, ack(0, 2, 1_013, 1_600)], 1_010)?.at, 1_600);
  });
});

describe('the benchmark results for the loss of a primary', () => {
  it('divide the write stall into two parts: the time that the cluster manager needed, and the overhead', () => {
    const { stall, manager, overhead, maxWait } = lossFigures(loss());
    assert.deepEqual(
      { stall, manager, overhead, maxWait },
      {
        ...{ stall: 2_100, manager: 2_000 },
        ...{ overhead: 100, maxWait: 2_120 },
      },
    );
  });

  it('count acknowledged writes that are missing, and writes that were committed despite an error', () => {
    const { lost, doubt, errors } = lossFigures(loss({ present: new Set([1, 3, 4, 5]) }));
    assert.deepEqual({ lost, doubt, errors }, { lost: 1, doubt: 1, errors: 1 });
  });

  it('contain the highest error count that any client had in a single run', () => {
    assert.equal(mostPerClient([failure(0, 1, 1), failure(1, 2, 1), failure(1, 3, 1)]), 2);
    assert.equal(mostPerClient([]), 0);
    const runs = [
      loss(),
      loss({ failures: [failure(1, 4, 3_100), failure(1, 6, 3_200)] }),
      loss({ failures: [] }),
    ];
    const { errors, errors_per_client_max, overhead_ms } = summariseLosses(runs.map(lossFigures));
    assert.deepEqual({ errors, errors_per_client_max }, { errors: 3, errors_per_client_max: 2 });
    assert.deepEqual(overhead_ms, { min: 100, median: 100, max: 100 });
  });

  it('include the fencing duration if a host was fenced', () => {
    assert.equal(summariseLosses([lossFigures(loss())]).fencing_ms, undefined);
    const { fencing_ms } = summariseLosses(
      [loss({ fencing: 40 }), loss(), loss({ fencing: 90 })].map(lossFigures),
    );
    assert.deepEqual(fencing_ms, { min: 40, median: 65, max: 90 });
  });

  it('use the Pacemaker log to find out how long the last fencing of a host took', () => {
    const log = [
      'Nov 30 15:20:00.100 pg02 pacemaker-controld  [1] (controld_execute_fence_action) 	notice: Requesting fencing (off) of node pg01 | action=1 timeout=60000',
      'Nov 30 15:20:09.000 pg02 pacemaker-controld  [1] (tengine_stonith_callback) 	notice: Fence operation 2 for pg01 succeeded',
      'Nov 30 15:28:57.900 pg02 pacemaker-controld  [1] (controld_execute_fence_action) 	notice: Requesting fencing (off) of node pg01 | action=1 timeout=60000',
      'Nov 30 15:28:57.908 pg02 pacemaker-fenced    [2] (initiate_remote_stonith_op) 	notice: Requesting peer fencing (off) targeting pg01 | id=8c6b95f8 state=querying base_timeout=60',
      'Nov 30 15:28:57.950 pg02 pacemaker-controld  [1] (controld_execute_fence_action) 	notice: Requesting fencing (off) of node pg03 | action=1 timeout=60000',
      'Nov 30 15:28:58.123 pg02 pacemaker-controld  [1] (tengine_stonith_callback) 	info: Fence operation 3 for pg01 succeeded',
      '',
    ].join('\n');
    assert.equal(fencingIn(log, 'pg01'), 223);
    assert.equal(fencingIn(log, 'pg02'), undefined);
    assert.equal(
      fencingIn(log, 'pg03'),
      undefined,
      'there must be no duration for pg03, because its fencing has not finished',
    );
  });

  it('come with a list of events, with times relative to the failure', () => {
    assert.deepEqual(
      lossEvents(loss()).map((line) => line.trim()),
      [
        '0 ms  == failure',
        '20 ms  == last acknowledged write before the stall',
        '2000 ms  == pg02 accepts writes',
        '2120 ms  == first acknowledged write after the stall',
      ],
    );
  });
});
