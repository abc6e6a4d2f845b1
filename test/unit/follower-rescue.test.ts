import assert from 'node:assert/strict';
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import { heartbeatsIn, heartbeatText } from '../../src/adapters/pgbackrest/heartbeats.js';
import {
  copyConfig,
  readRepositorySettings,
  removeConfig,
  writeConfig,
} from '../../src/adapters/pgbackrest/pgbackrest-config.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { KEY_FILE } from '../../src/domain/backup/backup.js';
import { followerNote } from '../../src/cli/on-follower.js';
import { mayReplaceFollowerData } from '../../src/domain/permits/follower-data.js';
import { FollowerFiles } from '../../src/operations/follower/files.js';
import { ReplayPause } from '../../src/operations/follower/pause.js';
import { findStop } from '../../src/operations/follower/stop-point.js';
import { unarchivedWal } from '../../src/operations/follower/unarchived.js';
import { Unknowns, type Observed } from '../../src/operations/follower/unknowns.js';
import { uncoded } from '../../src/domain/problems/problem.js';

const never = new AbortController().signal;

function stateFolder(t: TestContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-follower-'));
  t.after(() => rmSync(folder, { recursive: true }));
  return folder;
}

describe("a pause of a follower's replay", () => {
  const PAUSED = 'LOG:  recovery has paused\nHINT:  Execute pg_wal_replay_resume() to continue.\n';

  function standby(t: TestContext, log: string) {
    const folder = stateFolder(t);
    const [files, logFile] = [new FollowerFiles(folder), join(folder, 'log')];
    writeFileSync(logFile, log);
    const state = { runs: true, position: '0/20', is_paused: false };
    const query = (sql: string) => {
      if (sql.includes('pg_wal_replay_pause')) state.is_paused = true;
      return state.runs ? Promise.resolve([{ ...state }]) : Promise.reject(new Error('no socket'));
    };
    const pause = new ReplayPause({ query, logFile, log: () => readFile(logFile, 'utf8') }, files);
    const storedAfter = async (change: Partial<typeof state>) => {
      Object.assign(state, change);
      await pause.reconcile(never);
      return files.pause();
    };
    return { files, logFile, state, pause, storedAfter };
  }

  it('outlasts a restart, and ends for good when it is resumed', async (t) => {
    const { state, logFile, pause, storedAfter } = standby(t, '');
    assert.equal(await storedAfter({ is_paused: true }), 0x20n);
    pause.forgetPostmaster();
    assert.deepEqual(
      [await storedAfter({ is_paused: false, position: '0/10' }), state.is_paused],
      [0x20n, false],
    );
    assert.deepEqual([await storedAfter({ position: '0/20' }), state.is_paused], [0x20n, true]);
    appendFileSync(logFile, PAUSED);
    assert.equal(await storedAfter({ is_paused: false }), undefined);
    assert.equal(await storedAfter({ runs: false }), undefined);
  });

  it('is found in the log of a server that has ended, unless that has gone on', async (t) => {
    const { files, storedAfter } = standby(t, PAUSED);
    await files.saveReport({ position: '0/18', problems: [] });
    assert.equal(await storedAfter({ runs: false }), 0x18n);
    assert.equal(
      await standby(t, `${PAUSED}LOG:  restored log file`).storedAfter({ runs: false }),
      undefined,
    );
  });

  it("is not stored if it is PostgreSQL's own, for a higher limit", async (t) => {
    const { storedAfter } = standby(
      t,
      'WARNING:  hot standby is not possible because of insufficient parameter settings',
    );
    assert.equal(await storedAfter({ is_paused: true }), undefined);
  });

  it('keeps the data after a failover of the source', () => {
    assert.equal(
      mayReplaceFollowerData({ isComplete: true, droppedBy: 'failover', isArchived: true, isPaused: true }),
      undefined,
    );
  });
});

describe('a takeover at a time', () => {
  const commit = (position: bigint, time: number) => ({ position, time });
  const backwards = [
    [commit(60n, 9)],
    [],
    [{ position: 50n }],
    [commit(10n, 1), commit(20n, 4), commit(30n, 3), commit(40n, 5)],
  ];
  const stop = async (time: number, replayed = 0n) => {
    const { before, lastKept, leftOut } = await findStop(backwards, time, replayed);
    return [lastKept?.position, before, leftOut?.count];
  };

  it('ends before the first later commit, and counts all from there on', async () => {
    assert.deepEqual(await stop(9), [60n, undefined, undefined]);
    assert.deepEqual(await stop(4), [30n, 40n, 2]);
    assert.deepEqual(await stop(3), [10n, 20n, 4]);
    assert.deepEqual(await stop(0), [undefined, 10n, 5]);
  });

  it('ends before a database is destroyed, if it still can', async () => {
    assert.deepEqual(await stop(5), [40n, 50n, 1]);
    assert.deepEqual(await stop(5, 55n), [40n, 60n, 1]);
  });

  it('looks no further than to a later commit that is replayed', async () => {
    assert.deepEqual(await stop(0, 45n), [undefined, 40n, 2]);
  });
});

describe('the WAL that a takeover would lose', () => {
  const at = (position: bigint, timeline = 2, system = '7') => ({ system, timeline, position });
  const archived = (position: bigint, timeline = 2) => ({ ...at(position, timeline), segmentSize: 16 });

  it("comes from the heartbeats of the source's present timeline", () => {
    const texts = [
      null,
      '{"pgcm_heartbeat":1,"beat":"old"}',
      'damaged',
      heartbeatText('pg01', at(20n)),
      heartbeatText('pg02', undefined),
    ];
    assert.deepEqual(
      heartbeatsIn(JSON.stringify(texts)).map(({ written }) => written),
      [at(20n), null],
    );
    const stale = [at(99n, 1), at(99n, 5, 'before an upgrade')];
    assert.equal(unarchivedWal(stale, archived(16n), undefined, 0).unarchived, undefined);
    assert.deepEqual(unarchivedWal([...stale, at(20n)], archived(16n), undefined, 0), {
      unarchived: 4,
      awaited: undefined,
    });
  });

  it('is awaited until it has arrived, also if the archive creeps on or the source stops', () => {
    const { awaited } = unarchivedWal([at(50n)], archived(16n), undefined, 1);
    assert.equal(unarchivedWal([at(70n)], archived(32n), awaited, 2).awaited?.since, 1);
    assert.equal(unarchivedWal([], archived(16n), awaited, 2).awaited?.since, 1);
    assert.equal(unarchivedWal([at(70n)], archived(48n), awaited, 2).awaited?.since, 2);
    assert.equal(unarchivedWal([at(50n)], archived(16n, 18), awaited, 2).awaited, undefined);
  });
});

describe('what a follower does not know', () => {
  function rounds(t: TestContext) {
    let now = 0;
    t.mock.method(performance, 'now', () => now);
    const unknowns = new Unknowns();
    return (seconds: number, known: Partial<Observed>, ...beats: string[]) => {
      now = seconds * 1_000;
      const seen: Observed = { problems: [], ...known };
      unknowns.checkLoss(seen, JSON.stringify([null, ...beats]));
      unknowns.checkLag(seen, 'the log');
      return seen;
    };
  }

  it('is a problem if it is the lag, for a minute in a row, and nothing else explains it', (t) => {
    const at = rounds(t);
    for (const second of [0, 60]) assert.deepEqual(at(second, {}).problems, []);
    assert.deepEqual(
      at(61, {}).problems.map(({ code }) => code),
      ['follower-lag-unknown'],
    );
    assert.deepEqual(at(62, { behind: 0 }).problems, []);
    assert.deepEqual(at(63, {}).problems, []);
    assert.deepEqual(at(200, { problems: [uncoded('other')] }).problems, [uncoded('other')]);
  });

  it('is a problem if it is the loss, although a lost member has left a position', (t) => {
    const [at, known] = [rounds(t), { behind: 0, unarchived: 0 }];
    const written = { system: '7', timeline: 1, position: 20n };
    const left = heartbeatText('pg01', written);
    const untold = (second: number) => at(second, known, left, heartbeatText('pg02', undefined));
    for (const second of [0, 120]) assert.deepEqual(untold(second), { ...known, problems: [] });
    const { problems, unarchived } = untold(121);
    assert.deepEqual(
      problems.map(({ code }) => code),
      ['follower-loss-unknown'],
    );
    assert.equal(unarchived, undefined);
    assert.deepEqual(at(122, known, left, heartbeatText('pg02', written)).problems, []);
  });

  it('is no problem of its own if the source has no heartbeat, or is silent', (t) => {
    const at = rounds(t);
    for (const second of [0, 500])
      assert.deepEqual(at(second, { behind: 0 }, '{"pgcm_heartbeat":1,"beat":"old"}').problems, []);
    const silent = { behind: 0, silence: { signs: '', span: 500_000 } };
    assert.deepEqual(at(1_000, silent, heartbeatText('pg01', undefined)).problems, []);
  });
});

it('the copy of an earlier configuration has its own key and CA', async (t) => {
  const [file, to] = [join(stateFolder(t), 'pgbackrest.conf'), stateFolder(t)];
  const repository = { id: 'old', options: { [KEY_FILE]: 'key' }, authority: 'CA' };
  await writeConfig(file, { local: {} } as ServerOptions, repository, { keep: '1' });
  await copyConfig(file, to);
  await removeConfig(file);
  const settings = await readRepositorySettings(join(to, 'pgbackrest.conf'));
  const read = (name: string) => readFile(settings[name] ?? '', 'utf8');
  assert.deepEqual([await read('gcs-key'), await read('storage-ca-file')], ['key', 'CA']);
});

it('a command that needs a cluster says that this host is a follower', async (t) => {
  const folder = stateFolder(t);
  assert.equal(followerNote('backup', new Set(), folder), undefined);
  await new FollowerFiles(folder).saveRecord({ dataDirectory: '', location: '', system: '7', delay: 0 });
  assert.match(followerNote('backup', new Set(), folder) ?? '', /is a follower/);
  assert.equal(followerNote('restore', new Set(['from-backup']), folder), undefined);
  assert.equal(followerNote('init', new Set(), folder), undefined);
});
