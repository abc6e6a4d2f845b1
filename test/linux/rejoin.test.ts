import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdir, mkdtemp, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import type { PostgresInspection } from '../../src/domain/checks/inspection.js';
import type { ControlFile } from '../../src/domain/postgres.js';
import { whyRejoinIsUnsafe, type DivergenceEvidence } from '../../src/adapters/postgres/data/divergence.js';
import { Rejoin } from '../../src/member/api/rejoin.js';
import { FakeLog } from '../fakes/log.js';
import { FakeManager, healthyTopology, member } from '../fakes/manager.js';
import { inspection } from '../fakes/node.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/**
 * Returns evidence that a rejoin is safe. The old primary was shut down on timeline 3. The new primary is on
 * timeline 4, which begins after the last WAL record of the old primary.
 */
function proven(control: Partial<ControlFile> = {}): DivergenceEvidence {
  return {
    control: {
      systemIdentifier: '7000000000000000001',
      state: 'shut down',
      timeline: 3,
      checkpoint: 0x5000028n,
      ...control,
    },
    ownHistory: [
      { timeline: 1, position: 0x3000000n },
      { timeline: 2, position: 0x4000000n },
    ],
    primary: {
      systemIdentifier: '7000000000000000001',
      timeline: 4,
      history: [
        { timeline: 1, position: 0x3000000n },
        { timeline: 2, position: 0x4000000n },
        { timeline: 3, position: 0x50000a0n },
      ],
    },
  };
}

describe('an old primary', () => {
  it('has not diverged if its last WAL record is part of the history of the new primary', () => {
    assert.equal(whyRejoinIsUnsafe(proven()), undefined);
    const { primary, ...rest } = proven();
    const later = {
      ...primary,
      timeline: 5,
      history: [...primary.history, { timeline: 4, position: 0x9000000n }],
    };
    assert.equal(whyRejoinIsUnsafe({ ...rest, primary: later }), undefined);
  });

  it('can rejoin without a history file if it is on timeline 1', () => {
    const { primary } = proven();
    assert.equal(
      whyRejoinIsUnsafe({
        control: proven({ timeline: 1 }).control,
        ownHistory: undefined,
        primary: { ...primary, timeline: 2, history: [{ timeline: 1, position: 0x50000a0n }] },
      }),
      undefined,
    );
  });

  const { primary, control, ownHistory } = proven();
  const doubts: readonly [string, DivergenceEvidence, RegExp, 'rewind' | 'copy'][] = [
    [
      'its data belongs to another cluster',
      proven({ systemIdentifier: '42' }),
      /two different clusters/,
      'copy',
    ],
    ['it has crashed', proven({ state: 'in production' }), /not shut down cleanly/, 'rewind'],
    [
      'it was shut down as a standby',
      proven({ state: 'shut down in recovery' }),
      /not shut down cleanly/,
      'rewind',
    ],
    [
      'it has a WAL record that the new primary never had',
      proven({ checkpoint: 0x50000a0n }),
      /never had/,
      'rewind',
    ],
    [
      'it has WAL far beyond the point where the new timeline forked off',
      proven({ checkpoint: 0x1_0000_0000n }),
      /1\/0/,
      'rewind',
    ],
    [
      'its timeline is not in the history of the new primary',
      proven({ timeline: 9 }),
      /is not an ancestor of the primary/,
      'copy',
    ],
    [
      'it has the same timeline ID as the new primary',
      { control, ownHistory, primary: { ...primary, timeline: 3, history: primary.history.slice(0, 2) } },
      /is not an ancestor of the primary/,
      'copy',
    ],
    [
      'it disagrees with the new primary about where a timeline began',
      {
        control,
        primary,
        ownHistory: [
          { timeline: 1, position: 0x3000000n },
          { timeline: 2, position: 0x4000060n },
        ],
      },
      /began at different LSNs/,
      'copy',
    ],
    ['its history file is missing', { control, primary, ownHistory: undefined }, /is missing/, 'copy'],
  ];
  for (const [what, evidence, why, remedy] of doubts) {
    it(`may have diverged: ${what}`, () => {
      const found = whyRejoinIsUnsafe(evidence);
      assert.match(found?.why ?? '', why);
      assert.equal(found?.remedy, remedy);
    });
  }
});

describe('the rejoin of an old primary as a standby', () => {
  type State = 'down' | 'standby' | 'streaming' | 'primary';
  const never = new AbortController().signal;
  const order = { primary: { name: 'pg02', address: parseAddress('10.77.0.12') }, timeout: 2_000 };
  let state: State;
  let evidence: () => Promise<DivergenceEvidence>;
  let manager: FakeManager;
  let passed: number;
  let dataDirectory: string;
  let rejoin: Rejoin;

  beforeEach(() => {
    state = 'down';
    evidence = () => Promise.resolve(proven());
    manager = new FakeManager();
    manager.topology = { ...healthyTopology(), members: [member('pg01', { role: 'stopped' })] };
    passed = 0;
    dataDirectory = '/data';
    const inspect = (): Promise<PostgresInspection> => {
      const { postgres } = inspection();
      if (state === 'down' || postgres === undefined) {
        return Promise.reject(new PgcmError('unavailable', 'PostgreSQL does not run'));
      }
      return Promise.resolve({
        ...postgres,
        inRecovery: state !== 'primary',
        receiving: state === 'streaming',
      });
    };
    rejoin = new Rejoin({
      postgres: { inspect },
      manager,
      dataDirectory: () => Promise.resolve(dataDirectory),
      evidence: () => evidence(),
      log: new FakeLog(),
      interval: 5,
    });
  });

  const pass = (): Promise<void> => Promise.resolve(void (passed += 1));
  const readmitting = (then: State): void => {
    manager.rejoin = () => {
      manager.rejoined += 1;
      state = then;
      return Promise.resolve();
    };
  };

  it('does nothing if PostgreSQL already streams', async () => {
    state = 'streaming';
    assert.deepEqual(await rejoin.run(order, pass, never), { kind: 'streaming', already: true });
    assert.equal(manager.rejoined, 0);
  });

  it('does not count a standby as back while it receives only an older timeline', async () => {
    state = 'streaming';
    const { timeline } = inspection().postgres ?? assert.fail();
    assert.equal((await rejoin.run({ ...order, timeline }, pass, never)).kind, 'streaming');
    await assert.rejects(
      rejoin.run({ ...order, timeline: timeline + 1, timeout: 20 }, pass, never),
      /receives no WAL of the new primary/,
    );
  });

  it('if the data has not diverged, starts PostgreSQL and waits until it streams', async () => {
    readmitting('standby');
    setTimeout(() => (state = 'streaming'), 100);
    assert.deepEqual(await rejoin.run(order, pass, never), { kind: 'streaming', already: false });
    assert.equal(manager.rejoined, 1);
    assert.equal(
      passed,
      2,
      'the failover lock must be checked twice: when the rejoin begins, and before PostgreSQL starts',
    );
  });

  it('if the data may have diverged, returns repair commands and does not start PostgreSQL', async () => {
    evidence = () => Promise.resolve(proven({ checkpoint: 0x6000000n }));
    const outcome = await rejoin.run(order, pass, never);
    assert.ok(outcome.kind === 'refused');
    assert.match(outcome.commands.join('\n'), /pg_rewind .*\/data.*\n.*rejoin pg01/);
    assert.equal(manager.rejoined, 0);
  });

  it('returns no repair commands for a running primary, because they would destroy its data', async () => {
    state = 'primary';
    const outcome = await rejoin.run(order, pass, never);
    assert.ok(outcome.kind === 'refused');
    assert.match(outcome.why, /runs as a primary/);
    assert.deepEqual(outcome.commands, []);
    assert.equal(manager.rejoined, 0);
  });

  it('returns repair commands that refuse to run while postmaster.pid exists', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'pgcm-rejoin-'));
    try {
      dataDirectory = join(folder, 'main');
      await mkdir(dataDirectory);
      await writeFile(join(dataDirectory, 'postmaster.pid'), '4711\n');
      evidence = () => Promise.resolve(proven({ timeline: 9 }));
      const outcome = await rejoin.run(order, pass, never);
      assert.ok(outcome.kind === 'refused');
      // Join the commands with &&, as `pgcm failover` does when it prints them.
      assert.throws(() => execFileSync('sh', ['-c', outcome.commands.join(' && ')], { stdio: 'ignore' }));
      assert.deepEqual(await readdir(folder), ['main']);
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  it('returns commands that rename the old data directory, and then copy the data from the new primary', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'pgcm-rejoin-'));
    try {
      dataDirectory = join(folder, "main it's");
      await mkdir(dataDirectory);
      // Simulate a directory that an earlier repair has left behind. The new repair must not move the data into it.
      await mkdir(`${dataDirectory}.diverged`);
      evidence = () => Promise.resolve(proven({ timeline: 9 }));
      const outcome = await rejoin.run(order, pass, never);
      assert.ok(outcome.kind === 'refused');
      const [aside = '', copy = ''] = outcome.commands;
      assert.match(copy, /pg_basebackup .* -h 10\.77\.0\.12 -U REPLICATION_USER -D '/);
      execFileSync('sh', ['-ec', aside]);
      assert.deepEqual(await readdir(`${dataDirectory}.diverged`), []);
      const left = await readdir(folder);
      assert.equal(left.length, 2, `two data directories must exist: ${left.join(', ')}`);
      assert.ok(
        left.some((name) => /^main it's\.diverged-\d{8}-\d{6}$/.test(name)),
        `the old data directory must get a new name with the date: ${left.join(', ')}`,
      );
    } finally {
      await rm(folder, { recursive: true });
    }
  });

  it('waits while PostgreSQL is still stopping, and while the new primary does not answer yet', async () => {
    readmitting('streaming');
    evidence = () => Promise.resolve(proven({ state: 'shutting down' }));
    setTimeout(() => (evidence = () => Promise.reject(new PgcmError('unavailable', 'pg02'))), 50);
    setTimeout(() => (evidence = () => Promise.resolve(proven())), 100);
    assert.equal((await rejoin.run(order, pass, never)).kind, 'streaming');
    assert.equal(manager.rejoined, 1);
  });

  it('refuses at once after a permanent error, such as a missing permission', async () => {
    evidence = () => Promise.reject(new PgcmError('refused', 'permission denied for pg_read_file'));
    const outcome = await rejoin.run({ ...order, timeout: 600_000 }, pass, never);
    assert.ok(outcome.kind === 'refused' && /permission denied/.test(outcome.why));
    assert.equal(manager.rejoined, 0);
  });

  it('retries starting PostgreSQL while the cluster manager is busy, and checks the failover lock each time', async () => {
    readmitting('streaming');
    const readmit = manager.rejoin.bind(manager);
    let refusals = 2;
    manager.rejoin = () => {
      refusals -= 1;
      return refusals >= 0
        ? Promise.reject(new PgcmError('timed-out', 'crmadmin did not exit within 500ms'))
        : readmit();
    };
    assert.deepEqual(await rejoin.run(order, pass, never), { kind: 'streaming', already: false });
    assert.equal(
      passed,
      4,
      'the lock must be checked when the rejoin begins, and before each of the three start attempts',
    );
    manager.rejoin = () => Promise.reject(new PgcmError('refused', 'it is not stopped'));
    state = 'down';
    await assert.rejects(rejoin.run(order, pass, never), (error) => hasCode(error, 'refused'));
  });

  it('does nothing for a switchover that has lost the failover lock', async () => {
    const lost = (): Promise<void> => Promise.reject(new PgcmError('lock-lost', 'somebody else'));
    await assert.rejects(rejoin.run(order, lost, never), (error) => hasCode(error, 'lock-lost'));
    assert.equal(manager.rejoined, 0);
    state = 'streaming';
    await assert.rejects(rejoin.run(order, lost, never), (error) => hasCode(error, 'lock-lost'));
  });

  it('reports the last problem if PostgreSQL does not stream in time', async () => {
    await assert.rejects(
      rejoin.run({ ...order, timeout: 50 }, pass, never),
      (error) =>
        hasCode(error, 'timed-out') &&
        /has asked the cluster manager to start PostgreSQL.*PostgreSQL does not run/.test(error.message),
    );
  });
});
