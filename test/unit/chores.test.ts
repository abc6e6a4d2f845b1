import assert from 'node:assert/strict';
import { it } from 'node:test';
import { poolRound, type PoolSnapshot } from '../../src/proxy/pools/pool-round.js';
import { round, type Chore } from '../../src/util/tasks/chores.js';
import type { Service } from '../../src/util/tasks/service-group.js';
import { untilBeat } from '../../src/util/time/beat.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

async function runFor(rounds: number, service: Service): Promise<void> {
  const stop = new AbortController();
  for (let step = 0; step < 2; step += 1) await sleep(untilBeat(1_000), stop.signal);
  const timer = setTimeout(() => stop.abort(), 1_000 * rounds + 100);
  await service.run(stop.signal).finally(() => clearTimeout(timer));
}

it('a busy chore delays no other, and gets no snapshot of a round that it has missed', async () => {
  const seen: Record<string, number[]> = {};
  const chore = (name: string, takes: number): Chore<number> => ({
    name,
    async look(signal, snapshot) {
      (seen[name] ??= []).push(snapshot);
      await sleep(takes, signal);
    },
  });
  let count = 0;
  const chores = [chore('busy', 2_200), chore('slow', 900), { ...chore('rare', 10), every: 3_000 }];
  await runFor(
    6,
    round('test', 1_000, () => (count += 1), chores),
  );
  assert.deepEqual(seen, { busy: [1, 4], slow: [1, 2, 3, 4, 5, 6], rare: [3, 6] });
});

it('an error of a chore ends the round, and the others clean up', async () => {
  const steps: string[] = [];
  const step = (name: string) => (): Promise<void> => Promise.resolve(void steps.push(name));
  const chores = [
    { name: 'tidy', begin: step('begin'), look: step('look'), end: step('end') },
    { name: 'broken', look: () => Promise.reject(new Error('defect')) },
  ];
  await assert.rejects(
    runFor(
      3,
      round('test', 1_000, () => undefined, chores),
    ),
    /defect/,
  );
  assert.deepEqual(steps, ['begin', 'look', 'end']);
});

it('a PgBouncer is asked once in a round, even while another one hangs', async () => {
  const working = new FakeBouncer([], 'one');
  const hanging = { pools: (signal: AbortSignal) => untilAborted(signal).then(() => []) };
  const chores = [hanging, working, working].map((bouncer): Chore<PoolSnapshot> => ({
    name: 'test',
    look: (_, poolsOf) => poolsOf(bouncer).then(() => undefined),
  }));
  await runFor(3, poolRound(chores));
  assert.equal(working.count('SHOW POOLS'), 3);
});
