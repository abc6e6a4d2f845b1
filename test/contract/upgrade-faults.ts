import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { type Operation, type OperationOf, requireKind } from '../../src/domain/operations/operation.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { seededShare } from '../support/share.js';
import { closeClients, connect, forever } from './etcd-support.js';
import type { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { besideData, CONTENT, NEW, OLD, UpgradedCluster, VERSION } from './upgraded-cluster.js';
import { operationOf } from '../support/operations.js';

const PHASES = 'survey rehearse stage pause convert start warm resume analyse rejoin forget'.split(' ');

const LIMIT = 120_000;

type Roles = Pick<OperationOf<'upgrade'>, 'from' | 'spared'>;

/** Resolves when the victim is back. */
type Strike = (cluster: NativeCluster, roles: Roles) => Promise<void>;

/** The processes that name a file of the member. @param pattern selects among them by their command line */
export function processesOf({ folder }: NativeMember, pattern = /^/): number[] {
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

/** Runs an operation to its end. No command watches it, which is the same as a command that was killed. */
async function run(
  cluster: NativeCluster,
  flags: string[],
  onChange: (operation: OperationOf<'upgrade'>) => void,
): Promise<Operation> {
  const etcd = connect(cluster.etcd);
  const store = new EtcdCoordinationStore(etcd, { pollInterval: 60_000, getTimeout: 5_000 }, new FakeLog());
  const [id, ended] = [randomUUID().slice(0, 8), new AbortController()];
  let last: Operation | undefined;
  const following = store.follow(({ operations }) => {
    last = operations?.find((one) => one.id === id) ?? last;
    if (last !== undefined && last.outcome === undefined) onChange(requireKind(last, 'upgrade'));
  }, ended.signal);
  const operation = operationOf('upgrade', {
    id,
    flags,
    upgrade: { version: Number(NEW), limit: LIMIT, predicted: 0 },
  });
  await new EtcdOperationStore(etcd, '/master').request(operation, forever);
  await eventually(() => last?.outcome !== undefined, { limit: 240_000, every: 50 })
    .catch(() => assert.fail(`${JSON.stringify(last)}\n${cluster.story()}`))
    .finally(() => ended.abort());
  await following;
  return last ?? assert.fail();
}

/** Strikes once in each phase. A phase that passes while the victim is still away is left for the next cluster. */
export class Strikes {
  /** The result of each operation. */
  readonly results: string[] = [];
  readonly clientErrors: string[] = [];
  readonly #left: Set<string>;
  readonly #strike: Strike;
  #striking: Promise<void> | undefined;
  #roles: Roles = { from: '', spared: '' };

  constructor(strike: Strike, phases: readonly string[]) {
    this.#strike = strike;
    this.#left = new Set(phases);
  }

  async run(): Promise<this> {
    while (this.#left.size > 0) {
      const [before, site] = [this.#left.size, await UpgradedCluster.start()];
      try {
        await this.#upgrade(site);
        this.clientErrors.push(...site.errors);
      } finally {
        closeClients();
        await site.remove();
      }
      assert.ok(this.#left.size < before, `there was no phase ${[...this.#left].join(', ')}`);
    }
    return this;
  }

  async #upgrade(site: UpgradedCluster): Promise<void> {
    const content = await site.sql(CONTENT);
    while (!(await this.#attempt(site)) && (await site.sql(VERSION)) === OLD) {
      await site.allRun(OLD, content);
      await site.isWell();
    }
    while (!(await this.#attempt(site, 'finish'))) await site.cluster.isComplete();
    await site.allRun(NEW, content);
    const left = (): string[] => site.cluster.members.flatMap(besideData);
    await eventually(() => left().length === 0).catch(() =>
      assert.fail(`these folders are left: ${left().join(', ')}\n${site.cluster.story()}`),
    );
  }

  /** @returns whether the operation is done */
  async #attempt(site: UpgradedCluster, ...flags: string[]): Promise<boolean> {
    const struck: string[] = [];
    const { outcome, steps } = await run(site.cluster, flags, ({ phase, from, spared }) => {
      if (from !== '') this.#roles = { from, spared };
      if (this.#striking !== undefined || !this.#left.delete(phase)) return;
      struck.push(phase);
      this.#striking = this.#strike(site.cluster, this.#roles).finally(() => (this.#striking = undefined));
    });
    await this.#striking;
    this.results.push(outcome?.result ?? '');
    const told = [`struck in: ${struck.join()}`, ...steps, outcome?.message, site.cluster.story()].join('\n');
    assert.ok(outcome?.result === 'done' || struck.length > 0, `it has failed without a cause:\n${told}`);
    await site.lostNothing();
    assert.ok(site.longestWait < LIMIT, `the client has waited until the pause expired:\n${told}`);
    // Unlike an installed host, these members have no proxy that resumes their own PgBouncer.
    await site.cluster.member('pg02').pgcm('cleanup');
    return outcome?.result === 'done';
  }
}

async function startAgain(member: NativeMember): Promise<void> {
  const since = member.log.length;
  member.start();
  const decides = (): boolean => member.log.slice(since).some(({ event }) => event.startsWith('native.'));
  await eventually(decides, { limit: 60_000, every: 50, what: `${member.name} is back` });
}

/** The tests for the member with one role. Each role has a file, because together they would take too long. */
export function killInEachPhase(role: string, nameOf: (roles: Roles) => string): void {
  // Each test needs a cluster and a whole upgrade. So a quarter is one kind of fault, in every other phase.
  const halves = [0, 1].map((half) => PHASES.filter((_, index) => index % 2 === half));
  // With the other order for the primary, each seed has both kinds.
  const kinds = role === 'primary' ? [testPowerLoss, testKill] : [testKill, testPowerLoss];
  const quarters = halves.flatMap((phases) => kinds.map((test) => ({ test, phases })));
  for (const { test, phases } of seededShare(quarters, 4)) test(role, nameOf, phases);
}

function testKill(role: string, nameOf: (roles: Roles) => string, phases: readonly string[]): void {
  it(`an upgrade loses nothing, and no client sees an error, if supervise of the ${role} is killed in: ${phases.join(', ')}`, async () => {
    const { clientErrors } = await new Strikes(async (cluster, roles) => {
      const member = cluster.member(nameOf(roles));
      await member.stop('SIGKILL');
      await startAgain(member);
    }, phases).run();
    assert.deepEqual(clientErrors, []);
  });
}

function testPowerLoss(role: string, nameOf: (roles: Roles) => string, phases: readonly string[]): void {
  it(`an upgrade loses nothing if the host of the ${role} loses its power in: ${phases.join(', ')}`, async () => {
    await new Strikes(async (cluster, roles) => {
      const member = cluster.member(nameOf(roles));
      for (const pid of processesOf(member)) sendSignal(pid, 'SIGKILL');
      await member.crash();
      // Long enough for the others to act without this member.
      await delay(6_000);
      await startAgain(member);
    }, phases).run();
  });
}
