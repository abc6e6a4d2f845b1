import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { newOperation, type Operation } from '../../src/domain/operation.js';
import { EtcdCoordinationStore } from '../../src/etcd/stores/coordination-store.js';
import { EtcdOperationStore } from '../../src/etcd/stores/operation-store.js';
import { sendSignal } from '../../src/postgres/server/processes.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { closeClients, connect, forever } from './etcd-support.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';
import { besideData, CONTENT, NEW, OLD, UpgradedCluster, VERSION } from './upgraded-cluster.js';

becomeServerUser();

export const onlyInFullRun = 'it interrupts a major upgrade in each of its phases';

const PHASES = [
  'survey',
  'rehearse',
  'stage',
  'pause',
  'convert',
  'start',
  'warm',
  'resume',
  'analyse',
  'rejoin',
  'forget',
];

const LIMIT = 120_000;

/** These phases last long enough for the watch to see them in every upgrade. */
const LONG_PHASES = ['survey', 'rehearse', 'stage', 'convert', 'start', 'rejoin'];

/** The processes that name a file of the member. @param pattern selects among them by their command line */
function processesOf({ folder }: NativeMember, pattern = /^/): number[] {
  const read = (pid: string, file: string): string => {
    try {
      return readFileSync(`/proc/${pid}/${file}`, 'utf8');
    } catch {
      return '';
    }
  };
  return readdirSync('/proc')
    .filter((pid) => /^\d+$/.test(pid) && pattern.test(read(pid, 'cmdline')))
    .filter((pid) => (read(pid, 'cmdline') + read(pid, 'environ')).includes(folder))
    .map(Number);
}

// No command watches the requests here, which is the same as a command that was killed.
describe('an upgrade in which something is killed', () => {
  let site: UpgradedCluster;
  let content: unknown;
  beforeEach(async () => {
    site = await UpgradedCluster.start();
    content = await site.sql(CONTENT);
  });
  afterEach(async () => {
    closeClients();
    await site.remove();
  });

  /** Runs an operation to its end. @param onPhase gets each new phase, even while it still handles the last one */
  async function run(flags: string[], onPhase: (operation: Operation) => Promise<void>): Promise<Operation> {
    const etcd = connect(site.cluster.etcd);
    const store = new EtcdCoordinationStore(etcd, { pollInterval: 60_000, getTimeout: 5_000 }, new FakeLog());
    const [id, ended] = [randomUUID().slice(0, 8), new AbortController()];
    const strikes: Promise<void>[] = [];
    let last: Operation | undefined;
    const following = store.follow(({ operations }) => {
      const found = operations?.find((one) => one.id === id);
      if (found !== undefined && found.outcome === undefined && found.phase !== last?.phase)
        strikes.push(onPhase(found));
      last = found ?? last;
    }, ended.signal);
    const request = {
      id,
      kind: 'upgrade',
      summary: 'test',
      by: 'test',
      requestedAt: new Date().toISOString(),
    };
    const upgrade = { version: Number(NEW), limit: LIMIT, predicted: 0 };
    const operation = newOperation({
      ...request,
      at: undefined,
      members: [],
      flags,
      proposal: undefined,
      upgrade,
    });
    await new EtcdOperationStore(etcd).request(operation, forever);
    await eventually(() => last?.outcome !== undefined, { limit: 240_000, every: 50 })
      .catch(() => assert.fail(`${JSON.stringify(last)}\n${site.cluster.story()}`))
      .finally(() => ended.abort());
    await Promise.all([following, ...strikes]);
    return last ?? assert.fail();
  }

  /** Strikes once in each phase, and repeats the upgrade until it is finished. Each attempt must lose nothing. */
  async function upgradeDespite(
    strike: (operation: Operation) => Promise<void>,
    phases = PHASES,
  ): Promise<string[]> {
    const [struck, story] = [new Set<string>(), [] as string[]];
    let roles: Pick<Operation, 'from' | 'spared'> | undefined;
    const onPhase = async (operation: Operation): Promise<void> => {
      if (operation.from !== '') roles = { from: operation.from, spared: operation.spared };
      if (!phases.includes(operation.phase) || struck.has(operation.phase)) return;
      struck.add(operation.phase);
      story.push(`struck in ${operation.phase}`);
      await strike({ ...operation, ...roles });
    };
    const attempt = async (...flags: string[]): Promise<boolean> => {
      const before = struck.size;
      const { outcome, steps } = await run(flags, onPhase);
      story.push(`${outcome?.result ?? ''}: ${outcome?.message ?? ''}`);
      const told = [...story, ...steps, site.cluster.story()].join('\n');
      assert.ok(
        outcome?.result === 'done' || struck.size > before,
        `it has failed without a cause:\n${told}`,
      );
      await site.lostNothing();
      assert.ok(site.longestWait < LIMIT, `the client has waited until the pause expired:\n${told}`);
      // Unlike an installed host, these members have no proxy that resumes their own PgBouncer.
      await site.cluster.member('pg02').pgcm('cleanup');
      return outcome?.result === 'done';
    };
    const isCommitted = async (): Promise<boolean> => (await site.sql(VERSION)) === NEW;
    while (!(await attempt()) && !(await isCommitted())) {
      await site.allRun(OLD, content);
      await site.isWell();
    }
    while (!(await attempt('finish'))) await site.cluster.isComplete();
    await site.allRun(NEW, content);
    await eventually(() => site.cluster.members.flatMap(besideData).length === 0, { what: 'all is tidy' });
    assert.deepEqual(
      LONG_PHASES.filter((phase) => phases.includes(phase) && !struck.has(phase)),
      [],
    );
    return [...story, `the longest wait took ${Math.round(site.longestWait)} ms`];
  }

  const roles: Readonly<Record<string, (operation: Operation) => NativeMember>> = {
    primary: ({ from }) => site.cluster.member(from),
    standby: ({ from, spared }) =>
      site.cluster.members.find(({ name }) => name !== from && name !== spared) ?? assert.fail(),
    reserve: ({ spared }) => site.cluster.member(spared),
  };

  for (const [role, memberOf] of Object.entries(roles)) {
    it(`supervise of the ${role}: no client sees an error`, async (t) => {
      let last = Promise.resolve();
      const restart = async (member: NativeMember): Promise<void> => {
        await member.stop('SIGKILL');
        member.start();
      };
      t.diagnostic(
        (await upgradeDespite((operation) => (last = last.then(() => restart(memberOf(operation)))))).join(
          ' | ',
        ),
      );
      await site.noticedNothing();
    });

    it(`the host of the ${role}`, async (t) => {
      let last = Promise.resolve();
      const reboot = async (member: NativeMember): Promise<void> => {
        for (const pid of processesOf(member)) sendSignal(pid, 'SIGKILL');
        await member.crash();
        // Long enough for the others to act without this member.
        await delay(6_000);
        member.start();
      };
      t.diagnostic(
        (await upgradeDespite((operation) => (last = last.then(() => reboot(memberOf(operation)))))).join(
          ' | ',
        ),
      );
    });
  }

  it('pg_upgrade: no client sees an error', async () => {
    const kill = async ({ from }: Operation): Promise<void> => {
      const member = site.cluster.member(from);
      // Then it has started a server, which outlives it.
      await eventually(() => processesOf(member, /^\S*\/pg_restore\0/).length > 0, {
        limit: 120_000,
        every: 10,
      });
      for (const pid of processesOf(member, /^\S*\/pg_upgrade\0/)) sendSignal(pid, 'SIGKILL');
    };
    const story = await upgradeDespite(kill, ['rehearse', 'convert']);
    assert.deepEqual(
      story.flatMap((line) => /^(\w+):/.exec(line)?.[1] ?? []),
      ['refused', 'undone', 'done', 'done'],
    );
    await site.noticedNothing();
  });

  it('a pg_upgrade that hangs is undone within the limit', async () => {
    const primary = await site.cluster.primary();
    const predicted = Number(/Clients wait about ([\d.]+) s/.exec(await site.upgrade(0, '--dry-run'))?.[1]);
    const limit = Math.ceil(2 * predicted) + 5;
    const upgrading = site.pgcm(4, 'upgrade', '--to', NEW, '--max-pause', `${limit}s`);
    const real = (): number[] => processesOf(primary, /^\S*\/pg_upgrade\0.*\.pgcm-upgrade\0/);
    await eventually(() => real().length > 0, { limit: 120_000, every: 10 });
    for (const pid of real()) sendSignal(pid, 'SIGSTOP');
    assert.match(await upgrading, /Undone: the pause was about to exceed its limit/);
    await site.noticedNothing();
    await site.allRun(OLD, content);
  });
});
