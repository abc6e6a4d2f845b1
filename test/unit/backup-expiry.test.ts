import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { backupState, verifyState } from '../../src/adapters/etcd/stores/operations/backup-records.js';
import { DAY } from '../../src/domain/backup/backup.js';
import type { Backup, BackupNews, BackupPolicy } from '../../src/domain/backup/backup.js';
import { backupStanding, type BackupStanding } from '../../src/domain/backup/backup-standing.js';
import type { Coordination, MemberReport } from '../../src/domain/cluster/coordination.js';
import { silentLog } from '../../src/domain/log.js';
import type { JournalEntry } from '../../src/domain/operations/operation.js';
import { EMPTY_SPEC, type Spec } from '../../src/domain/operations/spec.js';
import type { Upgraded } from '../../src/domain/operations/upgrade-state.js';
import type { ExpiryPermit } from '../../src/domain/permits/expiry.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import type { Coverage } from '../../src/operations/backup/gaps.js';
import { BackupKeeper } from '../../src/operations/backup/keeper.js';
import type { LocalBackups } from '../../src/operations/backup/local.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 100 * DAY });

const now = (): string => new Date().toISOString();
const restore = (): Partial<Spec> => ({ restored: { id: 'a', at: now(), keeper: 'pg01', before: 1 } });

/** A repository and etcd in memory. A label in capitals is that of a full backup. */
class Site {
  policy: BackupPolicy = {
    ...{ repository: 'r', location: '/backups', isOn: true, every: 1e6 * DAY, offset: 0, fullEvery: DAY },
    ...{ verifyEvery: 0, keep: '1', scratch: '', fullAfter: undefined },
  };
  spec: Partial<Spec> = {};
  news: BackupNews = { requests: [] };
  coverage: Partial<Coverage> = {};
  labels: string;
  /** How many of the backups are from before a major upgrade. */
  former = 0;
  isDamaged = false;
  withBadPages = '';
  maintenance = false;
  trusted = { primary: 'pg01', timeline: 1 } as Entitlement;
  readonly history = new Map<string, JournalEntry>();
  readonly during: { look?: () => void; expiry?: () => void } = {};

  constructor(labels: string) {
    this.labels = labels;
  }

  get coordination(): Coordination {
    const spec = { ...EMPTY_SPEC, ...this.spec, backup: this.policy };
    return {
      spec,
      maintenance: this.maintenance,
      backups: this.news,
      reports: [],
      moves: [],
    } as unknown as Coordination;
  }

  get status(): BackupStanding {
    return backupStanding(this.coordination, Date.now());
  }

  report(): MemberReport {
    return { primaryOf: 1 } as MemberReport;
  }

  verify(result: 'passes' | 'fails'): Promise<string> {
    this.isDamaged = result === 'fails';
    this.news = { ...this.news, requests: [{ kind: 'verify', id: `v${Date.now()}`, by: '', isFull: false }] };
    return this.run();
  }

  /** Each run has a new keeper, as after a restart or a failover. @returns the backups that are left */
  async run(added = ''): Promise<string> {
    this.labels += added;
    const put = (news: Partial<BackupNews>): Promise<void> =>
      Promise.resolve(void (this.news = { ...this.news, ...news }));
    const keeper: BackupKeeper = new BackupKeeper({
      member: this.trusted.primary,
      shared: this,
      store: {
        putState: (one) => put({ state: backupState.parse(Buffer.from(backupState.stored(one)), '') }),
        putVerified: (one) => put({ verified: verifyState.parse(Buffer.from(verifyState.stored(one)), '') }),
      },
      journal: { add: (entry) => Promise.resolve(void this.history.set(entry.id, entry)) },
      local: () => Promise.resolve(this.#local(keeper)),
      onJob: () => undefined,
      log: silentLog,
    });
    await keeper.run(AbortSignal.timeout(20_000));
    return this.labels;
  }

  #local(keeper: BackupKeeper): LocalBackups {
    const nothing = (): undefined => undefined;
    const all = (): Backup[] =>
      this.labels.split('').map((label): Backup => ({
        ...{ label, isFull: label < 'a', startedAt: now(), endedAt: now(), size: 1, storedSize: 1 },
        hasBadPages: this.withBadPages.includes(label),
      }));
    const newest = this.labels.at(-1);
    const look = (): Coverage => {
      this.during.look?.();
      return { ranges: [], gap: undefined, newest, isSettled: true, problem: '', ...this.coverage };
    };
    return {
      ...{ configure: nothing, tidy: nothing, archivedAt: nothing, warning: nothing },
      data: { dropPrepared: nothing },
      depart: () => Promise.resolve(),
      isArchiving: () => true,
      archiver: () => ({ position: 0n, backlog: 0, problem: '' }),
      contents: () => ({ allBackups: all(), backups: all().slice(this.former) }),
      gapWatch: () => ({ look, distrust: nothing }),
      backUp: () => Promise.reject(new Error('no backup')),
      verify: () => (this.isDamaged ? Promise.reject(new Error('a bad page')) : Promise.resolve(newest)),
      expire: async ({ scope }: ExpiryPermit, signal: AbortSignal) => {
        await delay(500);
        this.during.expiry?.();
        keeper.wake();
        await delay(1, undefined, { signal });
        assert.equal([...scope.surplus, ...scope.kept].map(({ label }) => label).join(''), this.labels);
        this.labels = scope.kept.map(({ label }) => label).join('');
      },
    } as unknown as LocalBackups;
  }
}

describe('the expiry', () => {
  it('follows the retention, and has one entry in the history', async () => {
    const site = new Site('Aa');
    assert.deepEqual([await site.run(), site.history.size], ['Aa', 0]);
    assert.equal(await site.run('Bb'), 'Bb');
    assert.equal(await site.run('Cc'), 'Cc');
    assert.deepEqual(
      [...site.history.values()].map(({ text }) => text),
      [
        'the backups and the WAL before C have expired, because --keep-backups is 1, and the archive has the WAL of the backup c',
      ],
    );
  });

  it('keeps the only usable backup, with its full one', async () => {
    const site = new Site('ABbCD');
    site.coverage = { newest: 'b' };
    assert.equal(await site.run(), 'BbCD');
  });

  it('keeps the last full backup without a bad page', async () => {
    const site = Object.assign(new Site('ABCcD'), { withBadPages: 'CD' });
    assert.deepEqual([await site.run(), await site.run('E')], ['BCcD', 'E']);
  });

  it('deletes nothing until it has read the archive, and found a usable backup', async () => {
    for (const coverage of [{ ranges: undefined }, { newest: undefined }, { newest: 'X' }])
      assert.equal(await Object.assign(new Site('ABC'), { coverage }).run(), 'ABC');
  });

  for (const moment of ['look', 'expiry'] as const)
    it(`stops for a change during the ${moment}`, async () => {
      const { policy } = new Site('');
      const policies = [{ keep: '3' }, { isOn: false }, { isKeepUnconfirmed: true }];
      for (const change of [
        ...policies.map((one) => ({ policy: { ...policy, ...one } })),
        { policy: { ...policy, repository: 'other' } },
        { spec: restore() },
        { maintenance: true },
        { trusted: { primary: 'pg02', timeline: 1 } },
      ]) {
        const site = new Site('ABC');
        site.during[moment] = () => {
          if (site.policy.repository === 'other') throw new Error('not mounted');
          Object.assign(site, change);
        };
        assert.equal(await site.run(), 'ABC', JSON.stringify(change));
      }
    });

  it('reports its failure, and claims nothing in the history', async () => {
    const site = new Site('AB');
    site.during.expiry = () => assert.fail('no space');
    await site.run();
    assert.deepEqual([site.news.state?.problem, site.history.size], ['no space', 0]);
  });
});

describe('the last backup that has passed a verification', () => {
  async function failing(): Promise<Site> {
    const site = new Site('ABb');
    site.policy = { ...site.policy, keep: '3' };
    await site.verify('passes');
    await site.run('C');
    await site.verify('fails');
    site.policy = { ...site.policy, keep: '1' };
    return site;
  }

  it('stays while newer ones fail, also under another primary', async () => {
    const site = await failing();
    assert.equal(await site.run('D'), 'BbCD');
    site.trusted = { ...site.trusted, primary: 'pg02' };
    assert.equal(await site.verify('fails'), 'BbCD');
    assert.deepEqual(
      site.status.notes.map(({ code, values }) => [code, values]),
      [['verified-backup-spared', { label: 'b' }]],
    );
    assert.equal(await site.verify('passes'), 'D');
    assert.deepEqual(site.status.notes, []);
    assert.equal(await site.run('E'), 'E');
  });

  it('stays after a major upgrade, and after a new setup of the same repository', async () => {
    const site = await failing();
    site.former = 3;
    site.policy = { ...site.policy, repository: 'new-keys' };
    await site.run('D');
    assert.equal(await site.verify('fails'), 'BbCD');
  });

  it('is remembered if the first failure comes after a new setup', async () => {
    const site = new Site('Aa');
    await site.verify('passes');
    site.policy = { ...site.policy, repository: 'new-keys' };
    await site.verify('fails');
    assert.equal(await site.run('B'), 'AaB');
  });

  it('holds nothing back once it is gone, and counts for no other repository', async () => {
    const site = await failing();
    site.labels = 'CD';
    assert.deepEqual([await site.run(), site.status.notes], ['D', []]);
    assert.notEqual(site.status.picture?.verifiedAt, undefined);
    site.policy = { ...site.policy, repository: 'other' };
    await site.verify('fails');
    assert.equal(site.status.picture?.verifiedAt, undefined);
  });
});

describe('a forgotten hold', () => {
  for (const [hold, spec] of [
    ['expiry-held-after-restore', restore()],
    ['expiry-held-by-upgrade', { upgraded: {} as Upgraded }],
  ] as const)
    it(`reports ${hold} when it has kept backups for a week`, async () => {
      const site = Object.assign(new Site('A'), { spec });
      const after = async (days: number, added = ''): Promise<readonly unknown[]> => {
        blockFor(days * DAY);
        await site.run(added);
        return site.status.problems.map(({ code, values }) => [code, values['hold']]);
      };
      assert.deepEqual([await after(0), await after(30), await after(0, 'B')], [[], [], []]);
      site.former = 1;
      assert.deepEqual(await after(6), []);
      assert.deepEqual([await after(2), site.labels], [[['expiry-hold-forgotten', hold]], 'AB']);
      Object.assign(site, { spec: {}, former: 0 });
      assert.deepEqual([site.status.problems, await site.run()], [[], 'B']);
      site.spec = spec;
      assert.deepEqual(await after(0, 'C'), []);
    });
});
