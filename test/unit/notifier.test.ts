import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { plannedIn } from '../../src/checks/planned-work.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { finding, verdictOn } from '../support/made-up-findings.js';
import {
  firstNotifyState,
  type NotifyState,
  type OpenProblem,
} from '../../src/domain/checks/notifications.js';
import { judge } from '../../src/domain/checks/verdict.js';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import type { Operation, OrderKind } from '../../src/domain/operations/operation.js';
import { Episodes } from '../../src/notify/episodes.js';
import { primaryChanges } from '../../src/notify/failovers.js';
import { messageOf } from '../../src/notify/message.js';
import { Notifier } from '../../src/notify/notifier.js';
import { sleep } from '../../src/util/time/deadline.js';
import { renewingOnReturn } from '../../src/web/collecting/connections.js';
import type { Message } from '../support/receiver.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { PgcmError } from '../../src/domain/errors.js';

const HOOK = 'https://chat.example.com/hooks/x';
const backup = finding('backup', '', 'the last backup failed');
const silent = finding('etcd-silent', '', 'etcd did not answer');
const down = (name: string): Finding => finding('member-down', name, 'is offline');

describe('the notifiers of three hosts', () => {
  useVirtualTime({ limit: 600_000 });
  let state: NotifyState,
    senders: string[],
    etcd: 'works' | 'full' | 'lost',
    blocked: string[],
    heard: string[],
    beats: number;
  let whileFetching: (notifier: Notifier) => void;
  let hosts: { notifier: Notifier; stop: AbortController; done: Promise<unknown> }[];

  beforeEach(() => {
    [state, senders, etcd, blocked, heard, beats] = [
      firstNotifyState('1'),
      ['a', 'b', 'c'],
      'works',
      [],
      [],
      0,
    ];
    whileFetching = () => undefined;
    const unless = <T>(fails: boolean, work: () => T): Promise<T> =>
      fails ? Promise.reject(new Error('no answer')) : Promise.resolve(work());
    hosts = senders.map((host) => {
      const notifier: Notifier = new Notifier({
        ...{ host, cluster: '', kept: undefined, keep: () => undefined },
        store: {
          read: () => unless(etcd === 'lost', () => ({ ...state, senders })),
          receivers: () =>
            unless(etcd === 'lost', () => ({ webhook: HOOK, heartbeat: 'beat' })).finally(() =>
              whileFetching(notifier),
            ),
          change: (_, change) => unless(etcd !== 'works', () => void (state = change(state))),
        },
        call: (_, body) =>
          body?.includes('forbidden')
            ? Promise.reject(new PgcmError('refused', 'status 400'))
            : unless(blocked.includes(host), () => {
                if (body === undefined) beats += 1;
                else {
                  const { event, findings } = JSON.parse(body) as Message;
                  heard.push([host, event, ...findings.map(({ kind }) => kind)].join(' '));
                }
              }),
      });
      const stop = new AbortController();
      return { notifier, stop, done: Promise.all(notifier.services.map((one) => one.run(stop.signal))) };
    });
  });
  afterEach(async () => {
    for (const { stop } of hosts) stop.abort();
    await Promise.all(hosts.map(({ done }) => done));
  });

  /** @returns what the receiver has heard meanwhile */
  async function during(seconds: number, ...found: readonly Finding[]): Promise<readonly string[]> {
    for (let passed = 0; passed < seconds; passed += 10) {
      for (const { notifier } of hosts) notifier.see(judge(found).findings, verdictOn(found));
      await sleep(10_000, new AbortController().signal);
    }
    return heard.splice(0).sort();
  }

  it('tell a lasting problem once, and its end after the sender is lost', async () => {
    assert.deepEqual(
      [await during(30, down('c')), await during(70, backup), beats],
      [[], ['a problem backup'], 0],
    );
    hosts[0]?.stop.abort();
    senders.shift();
    assert.deepEqual([await during(40), beats], [['b resolved backup'], 1]);
  });

  it('tell a failover while the lost sender is still registered', async () => {
    hosts[0]?.stop.abort();
    for (const { notifier } of hosts) notifier.seeFailover({ id: 'f', text: '', primary: 'c' });
    assert.deepEqual(await during(10), ['c failover']);
    assert.deepEqual(await during(60, down('a')), ['c problem member-down']);
    assert.deepEqual(await during(40), ['c resolved failover member-down']);
  });

  it('tell each loss once, also if a host starts later', async () => {
    const [late, ...others] = hosts.toReversed();
    for (const { notifier } of others) notifier.seeLoss({ id: '1', text: 'carts' });
    assert.deepEqual(await during(20), ['a loss']);
    late?.notifier.seeLoss({ id: '1', text: 'carts' });
    senders = ['c'];
    assert.deepEqual(await during(20), []);
    late?.notifier.seeLoss({ id: '2', text: 'carts' });
    assert.deepEqual(await during(60), ['c loss']);
  });

  it('give one all-clear for a host whose parts return one after the other', async () => {
    const mute = finding('no-answer', 'c', '');
    await during(60, down('c'), mute);
    await during(20, mute);
    assert.deepEqual(await during(40), ['a resolved member-down no-answer']);
  });

  it('never tell a failover from before the setup, whenever they learn of it', async () => {
    await during(10);
    state = firstNotifyState('2', 'old');
    whileFetching = (notifier) => notifier.seeFailover({ id: 'old', text: '', primary: 'a' });
    assert.deepEqual(await during(20), []);
  });

  it('all send without etcd, and take no hidden problem for ended', async () => {
    await during(60, backup);
    etcd = 'lost';
    assert.deepEqual(
      await during(80, silent),
      senders.map((host) => `${host} problem etcd-silent`),
    );
    etcd = 'works';
    assert.match(String(await during(50, backup)), /^. resolved etcd-silent$/);
  });

  it('repeat nothing while etcd refuses writes', async () => {
    await during(60, backup);
    etcd = 'full';
    assert.deepEqual(await during(80, down('c')), ['a problem member-down', 'a resolved backup']);
  });

  it('replace a message that the receiver always refuses, so that later ones arrive', async () => {
    const refused = finding('backup', '', 'a forbidden word');
    assert.deepEqual(await during(60, refused), ['b problem']);
    assert.deepEqual(await during(60, refused, down('c')), ['b problem member-down']);
    assert.equal(state.failure, '');
  });

  it('try each host if the receiver fails, and clear the failure afterwards', async () => {
    blocked = ['a'];
    assert.deepEqual(await during(60, backup), ['b problem backup']);
    blocked = senders;
    await during(60, backup, down('c'));
    assert.match(state.failure, /^on ., no answer/);
    blocked = [];
    assert.match(String(await during(40, backup)), /^. resumed$/);
    assert.equal(state.failure, '');
  });
});

describe('notifications', () => {
  it('are few for a problem that flaps for three hours, whatever its rhythm', () => {
    for (const rounds of [1, 6, 40]) {
      const episodes = new Episodes();
      let [open, count]: [readonly OpenProblem[], number] = [[], 0];
      for (let round = 0; round < 1_080; round += 1) {
        episodes.see(judge(Math.floor(round / rounds) % 2 === 0 ? [backup] : []).findings, round * 10_000);
        const begun = episodes.begun(open);
        if (begun.length + episodes.ended(open).length > 0) [open, count] = [begun, count + 1];
      }
      assert.ok(count <= 5 && open.length === 1, `${count} messages`);
    }
  });

  it('leave out what planned work explains, and nothing else', () => {
    const found = [down('b'), down('c'), finding('disk-fault', 'b', ''), finding('no-primary', '', '')];
    const alerts = (known: Partial<Coordination>): string =>
      judge(found, plannedIn(known))
        .findings.map(({ severity }) => severity)
        .join();
    const ordering = (kind: OrderKind): Partial<Coordination> => ({
      operations: [{ phase: 'begun', orders: [{ id: '', kind, member: 'b' }] } as unknown as Operation],
    });
    assert.equal(alerts(ordering('prepare')), 'warning,warning,critical,critical');
    for (const known of [ordering('rebuild'), { turn: { host: 'b', what: 'reboots' } }])
      assert.equal(alerts(known), 'none,warning,critical,critical');
    assert.equal(alerts(ordering('halt')), 'none,none,critical,none');
  });

  it('take a new primary of another cluster manager for a failover, unless pgcm has moved it', () => {
    const texts: string[] = [];
    let name = '';
    const see = primaryChanges(
      () => name === 'b',
      ({ text }) => texts.push(text),
    );
    for (name of ['a', 'a', 'b', 'c', 'c']) see({ primary: { name, state: 'up', since: '' } });
    assert.deepEqual(texts, ['c has replaced b']);
  });

  it('name the consequences of a lost member', () => {
    const { findings } = judge([down('a'), finding('etcd-member-down', 'a', 'there is no failover')]);
    const body = messageOf({ event: 'problem', findings }, { host: 'b', cluster: '' }, HOOK);
    assert.match((JSON.parse(body) as Message).text, /^Also: a: there is no failover$/m);
  });

  it('show the verdict of pgcm status', () => {
    const verdict = verdictOn([down('pg02')]);
    const body = messageOf(
      { event: 'problem', findings: judge([down('pg02')]).findings, verdict },
      { host: 'b', cluster: '' },
      HOOK,
    );
    const { headline, writes, data, failover } = verdict;
    assert.deepEqual((JSON.parse(body) as Message).text.split('\n').slice(1, 5), [
      headline.text,
      `Writes: ${writes.text}`,
      `Data: ${data.text}`,
      `Failover: ${failover.text}`,
    ]);
  });

  it('come from a new connection once a lost member is back', () => {
    const closed: string[] = [];
    const connect = (endpoint: string): { endpoint: string; close: () => void } => ({
      endpoint,
      close: () => void closed.push(endpoint),
    });
    const members = ['a', 'b'].map((name) => ({ name, api: name }));
    const [renewed, apis] = [renewingOnReturn(connect), ['a', 'b'].map(connect)];
    const isNew = [2, 1, 1, 2, 2].map(
      (up) => renewed(apis, { members, reports: members.slice(0, up) })[1] !== apis[1],
    );
    assert.deepEqual([isNew, closed], [[false, false, false, true, false], ['b']]);
  });

  it('have no statements and no passwords, and keep names as text', () => {
    const text =
      '<!channel> @here\nResolved password=hunter2 postgres://u:hunter2@h STATEMENT: SELECT hunter2';
    const { findings } = judge([finding('postgres-error', 'a', text, text)]);
    const body = messageOf({ event: 'problem', findings }, { host: 'a', cluster: '' }, HOOK);
    assert.doesNotMatch(body, /hunter2/);
    assert.doesNotMatch((JSON.parse(body) as Message).text, /<|@here|^Resolved/m);
  });
});
