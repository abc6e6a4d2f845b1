import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { RecoveryNotice } from '../../src/domain/replication/recovery.js';
import { CopyKeeper, readEtcdCopy, type EtcdCopy } from '../../src/operations/recovery/etcd-copy.js';
import { CALL_TIME, ClusterRecoveryWatch, type Peer } from '../../src/operations/recovery/recovery-watch.js';
import { Notices, signNotice } from '../../src/operations/recovery/notices.js';
import { newAuthority, type Authority } from '../../src/setup/certificates/certificates.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

const root = mkdtempSync(join(tmpdir(), 'pgcm-notices-'));
const never = new AbortController().signal;
let [ours, theirs] = [] as unknown as [Authority, Authority];
let folder = '';
before(async () => {
  [ours, theirs] = await Promise.all([newAuthority(never), newAuthority(never)]);
  writeFileSync(join(root, 'ca.crt'), ours.cert);
});
beforeEach(() => void (folder = mkdtempSync(join(root, 'state-'))));
after(() => rmSync(root, { recursive: true }));

function notice(count: number, by: string, lost: readonly string[], at = new Date()): RecoveryNotice {
  const kept = [{ timeline: 2, position: 0x1_0000_0028n }];
  return {
    ...{
      count,
      at: at.toISOString(),
      by: { name: by, host: by },
      etcd: 'https://10.0.0.3:2379',
      replaced: ['7'],
    },
    lost: lost.map((name) => ({ name, host: name, api: `${name}:8080`, system: '1', kept })),
  };
}

function open(authorities: string | null = join(root, 'ca.crt')): Promise<Notices> {
  const own = join(folder, 'recovery.json');
  return Notices.open({ files: [own], own, authorities: authorities ?? undefined, log: new FakeLog() });
}

describe('the notice of a recovery', () => {
  it('is on the disk before anybody acts on it, and is known after a restart', async () => {
    const [notices, sent] = [await open(), notice(1, 'pg03', ['pg01'])];
    let wasStored = false;
    notices.latest.onNext(() => (wasStored = existsSync(join(folder, 'recovery.json'))));
    await notices.hear(signNotice(sent, ours.key));
    assert.equal(wasStored, true);
    assert.deepEqual((await open()).latest.value, sent);
  });

  it("counts only with the signature of the cluster's CA", async () => {
    const [notices, sent] = [await open(), notice(1, 'pg03', ['pg01'])];
    const changed = signNotice(sent, ours.key).replaceAll('pg01', 'pg02');
    for (const text of [signNotice(sent, theirs.key), signNotice(sent, undefined), changed, '{', ''])
      await notices.hear(text);
    assert.equal(notices.latest.value, undefined);
  });

  it('without a CA counts only from a source that this host has asked', async () => {
    const [notices, text] = [await open(null), signNotice(notice(1, 'pg03', ['pg01']), undefined)];
    await notices.hear(text);
    assert.equal(notices.signed, undefined);
    await notices.learn(text);
    assert.equal(notices.signed, text);
  });

  it('is replaced by a later one, but not by one from a lost host', async () => {
    const notices = await open();
    const all = [notice(2, 'pg03', ['pg01']), notice(1, 'pg04', []), notice(3, 'pg01', ['pg03'])];
    for (const one of all) await notices.hear(signNotice(one, ours.key));
    assert.equal(notices.latest.value?.by.name, 'pg03');
    await notices.hear(signNotice(notice(3, 'pg04', ['pg01', 'pg03']), ours.key));
    assert.equal(notices.latest.value.by.name, 'pg04');
  });

  it('counts even if it cannot be stored, and is stored later', async () => {
    const notices = await open();
    rmSync(folder, { recursive: true });
    await notices.hear(signNotice(notice(1, 'pg03', ['pg01']), ours.key));
    assert.deepEqual(notices.replaced(), ['7']);
    mkdirSync(folder);
    await notices.keep();
    assert.deepEqual((await open()).replaced(), ['7']);
  });
});

describe('the daemons', () => {
  useVirtualTime({ limit: 120_000 });
  let stop: AbortController;
  let running: Promise<void>[];
  beforeEach(() => void ([stop, running] = [new AbortController(), []]));
  afterEach(async () => {
    stop.abort();
    await Promise.all(running);
  });

  async function watching(peers: () => readonly Peer[] | undefined, answering: readonly string[] = []) {
    const [notices, calls] = [await open(null), [] as string[]];
    const contact = (how: string) => (api: string) => {
      calls.push(`${how} ${api}`);
      return Promise.resolve(answering.includes(api));
    };
    const file = join(folder, 'members.json');
    const made = await ClusterRecoveryWatch.open({
      notices,
      peers,
      file,
      ask: contact('ask'),
      tell: contact('tell'),
    });
    return { notices, calls, made, start: () => running.push(made.run(stop.signal)) };
  }
  const peer = (name: string, isPresent = true): Peer => ({ api: `${name}:8080`, isPresent });

  it('ask nobody in a healthy cluster, then the absent members, and without etcd all', async () => {
    let peers: readonly Peer[] | undefined = [peer('pg01'), peer('pg02')];
    const { calls, start } = await watching(() => peers);
    start();
    await sleep(5_500);
    assert.deepEqual(calls.splice(0), []);
    peers = [peer('pg01'), peer('pg02', false)];
    await sleep(1_000);
    assert.deepEqual(calls.splice(0), ['ask pg02:8080']);
    peers = undefined;
    await sleep(1_000);
    assert.deepEqual(calls, ['ask pg01:8080', 'ask pg02:8080']);
  });

  it('wait at boot only if a member that they knew does not answer', async () => {
    (await watching(() => [peer('pg01'), peer('pg02')])).start();
    await sleep(500);
    const waited = async (answering: readonly string[]): Promise<number> => {
      const [{ made }, began] = [await watching(() => undefined, answering), performance.now()];
      await made.hearOut(never);
      return performance.now() - began;
    };
    assert.equal(await waited(['pg01:8080', 'pg02:8080']), 0);
    assert.ok((await waited(['pg01:8080'])) >= CALL_TIME);
  });

  it('call a lost host every second, unless it has answered or a member has its address', async () => {
    const { notices, calls, start } = await watching(() => [peer('pg02')], ['pg04:8080']);
    await notices.learn(signNotice(notice(1, 'pg03', ['pg01', 'pg02', 'pg04']), undefined));
    start();
    await sleep(2_500);
    assert.deepEqual(calls.sort(), [...Array<string>(3).fill('tell pg01:8080'), 'tell pg04:8080']);
  });

  it('give up those calls after 30 days', async () => {
    const { notices, calls, start } = await watching(() => []);
    await notices.learn(
      signNotice(notice(1, 'pg03', ['pg01'], new Date(Date.now() - 31 * 86_400_000)), undefined),
    );
    start();
    await sleep(2_500);
    assert.deepEqual(calls, []);
  });

  it('copy etcd when it has stood still, and never replace the copy by an etcd without a record', async () => {
    const file = join(folder, 'etcd-copy.json');
    let [keys, reads] = [[['/pgcm/entitlement', 'first']] as EtcdCopy['keys'], 0];
    const copy = () => {
      reads += 1;
      return Promise.resolve({ cluster: '7', members: [], apps: [], keys });
    };
    const keeper = new CopyKeeper({ copy, file, log: new FakeLog() });
    running.push(keeper.run(stop.signal));
    for (let i = 0; i < 4; i += 1) await sleep(500).then(() => keeper.wake());
    assert.equal(reads, 0);
    await sleep(1_500);
    assert.deepEqual([reads, (await readEtcdCopy(file))?.keys], [1, keys]);
    keys = [...keys, ['/pgcm/history/1', 'unwatched']];
    await sleep(60_000);
    assert.deepEqual([reads, (await readEtcdCopy(file))?.keys], [2, keys]);
    keys = [];
    keeper.wake();
    await sleep(1_500);
    assert.deepEqual([reads, readFileSync(file, 'utf8').includes('first')], [3, true]);
  });
});
