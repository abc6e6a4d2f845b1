import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { View } from '../../src/member/decide/decide.js';
import type { DirectedParts } from '../../src/member/director.js';
import type { LocalView } from '../../src/member/observe/local-view.js';
import { AgentOrders } from '../../src/managers/pacemaker/orders.js';
import { monotonic } from '../../src/util/time/clock.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { walParts } from '../fakes/own-wal.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { uncoded } from '../../src/domain/problems/problem.js';

export const needsRealTime = 'the orders of the resource agent come through a real socket';

/**
 * The resource agent forwards each action of Pacemaker to `pgcm supervise` through a socket. Here the socket is real,
 * and PostgreSQL is simulated. An answer starts with an OCF exit code: 0 (success), 1 (error) or 8 (primary).
 */
describe('the actions that Pacemaker requests through the resource agent', () => {
  const primary: LocalView = { state: 'primary', timeline: 3, streams: false, position: 0n, isKnown: true };
  let folder: string;
  let ending: AbortController;
  let orders: AgentOrders;
  let running: Promise<void>;
  let stops: number;
  let stopping: Promise<void>;
  let observer: { unansweredSince: number | undefined; hasOwnChanges: boolean };
  let logins: { fault?: DirectedParts['logins']['fault'] };
  beforeEach(async () => {
    logins = {};
    folder = mkdtempSync(join(tmpdir(), 'pgcm-orders-'));
    [ending, stops, stopping] = [new AbortController(), 0, Promise.resolve()];
    observer = { ...walParts(), unansweredSince: undefined, hasOwnChanges: false };
    let isListening = false;
    orders = new AgentOrders({
      ...{ member: 'pg01', log: new FakeLog() },
      scores: {
        resource: undefined,
        follow: () => undefined,
        set: () => Promise.resolve(),
        forget: () => undefined,
      },
      listen: async (onConnection: (socket: Socket) => void, signal) => {
        const server = createServer(onConnection).listen(join(folder, 'socket'), () => (isListening = true));
        await untilAborted(signal);
        server.close();
      },
      parameterConflicts: () => undefined,
      createRecord: () => Promise.resolve(undefined),
    });
    const stop = async (_: string, signal: AbortSignal): Promise<void> => {
      stops += 1;
      await Promise.race([stopping, untilAborted(signal)]);
      signal.throwIfAborted();
    };
    const parts = {
      ...{ loop: { name: 'loop', run: untilAborted }, server: { stop }, observer, logins },
      shared: { trusted: { primary: 'pg01', timeline: 3, entitled: new Map() } },
    };
    running = orders.run(parts as unknown as DirectedParts, ending.signal);
    await eventually(() => isListening);
  });
  afterEach(async () => {
    ending.abort();
    await running;
    rmSync(folder, { recursive: true });
  });

  /** Returns the answer that the resource agent receives, or '' if pgcm closes the connection without an answer. */
  const ask = async (action: string, node = 'pg01'): Promise<string> => {
    const socket = connect(join(folder, 'socket')).setEncoding('utf8');
    socket.write(`${action}\nOCF_RESKEY_CRM_meta_on_node=${node}\n\n`);
    let answer = '';
    for await (const text of socket) answer += String(text);
    return answer;
  };

  /** Like `ask`, but returns as soon as pgcm works on the action. */
  const begin = async (action: string): Promise<{ readonly answer: Promise<string> }> => {
    const take = mock.method(orders, 'take');
    const answer = ask(action);
    await eventually(() => take.mock.callCount() > 0);
    take.mock.restore();
    return { answer };
  };

  const report = (local: Partial<LocalView>): void =>
    orders.onReport({ ...primary, ...local }, 'doing', undefined);

  it('if pgcm exits during an action, it sends no answer: an error would make Pacemaker think that PostgreSQL has failed', async () => {
    stopping = new Promise(() => undefined);
    const answers = Promise.all([ask('stop'), ask('monitor')]);
    await eventually(() => stops > 0);
    ending.abort();
    assert.deepEqual(await answers, ['', '']);
  });

  it('if the Pacemaker node name differs from the option member-name, "start" and "promote" fail, but "monitor" and "stop" work', async () => {
    report({});
    for (const action of ['start', 'promote', 'validate-all']) {
      assert.match(await ask(action, 'pg01.example.com'), /^1\n.*set member-name = "pg01.example.com"/);
    }
    assert.match(await ask('monitor', 'pg01.example.com'), /^8\n/);
    assert.match(await ask('stop', 'pg01.example.com'), /^0\n/);
    assert.equal(stops, 1);
  });

  it('the action "start" outlasts a slow disk, but fails at any other problem', async () => {
    const stopped = { ...primary, state: 'stopped' } as const;
    const start = async (isTimeout: boolean): Promise<string> => {
      const { answer } = await begin('start');
      orders.onReport(stopped, 'doing', 'no answer within 2s', isTimeout);
      await nextTurn();
      report({ state: 'standby' });
      return await answer;
    };
    assert.match(await start(true), /^0\n/);
    report({ state: 'stopped' });
    assert.match(await start(false), /^1\n.*no answer within 2s/);
  });

  it('after a restart of pgcm, the action "monitor" waits until PostgreSQL has said whether it is the primary', async () => {
    const silent = { state: 'starting', timeline: 0, isKnown: false } as const;
    observer.unansweredSince = monotonic();
    report(silent);
    const { answer } = await begin('monitor');
    report(silent);
    report({});
    assert.match(await answer, /^8\n/);
    observer.unansweredSince = monotonic() - 6_000;
    report(silent);
    assert.match(await ask('monitor'), /^1\nPostgreSQL has not answered for 5 s/);
  });

  it('logins that fail make the monitor fail only once a successor has proved to be better', async () => {
    report({});
    for (const kind of ['stays', 'suspected', 'proven'] as const) {
      logins.fault = { kind, failure: { cause: 'faulty' }, problem: uncoded('a bad file'), since: 0 };
      assert.match(await ask('monitor'), kind === 'proven' ? /^9\na bad file/ : /^8\n/);
    }
  });

  // The resource parameter rebuild=no forbids pgcm to replace intact data with a base backup. If pg_rewind fails after
  // it has changed some files, the data is no longer intact.
  it('with rebuild=no, pgcm takes a base backup after a failed pg_rewind only if the data is no longer intact', async () => {
    const view: View = {
      ...{ maintenance: false, record: 'good', local: 'unfinished', isConfirmed: false, isCutOff: false },
      ...{ primary: 'works', stream: 'fits', isPromotable: false, isClaimed: false, isRequested: false },
      needsRestart: false,
    };
    assert.equal(orders.decide(view).action, 'wait', 'Pacemaker has not started PostgreSQL yet');
    const started = ask('start');
    await eventually(() => orders.decide(view).action === 'copy');
    observer.hasOwnChanges = true;
    const { action, why } = orders.decide(view);
    assert.equal(action, 'wait');
    assert.match(why, /--set-parameter rebuild --parameter-value yes/);
    report({});
    await started;
  });
});
