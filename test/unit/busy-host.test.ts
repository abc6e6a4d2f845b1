import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { observe, valueOf, type Sources } from '../../src/checks/observe.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

type Outcome = 'works' | 'down' | 'fails';

/** Each question to etcd takes 2 s. @param starved how much of that time this process waits for a processor */
async function look(starved: number, ...outcomes: readonly Outcome[]): Promise<object> {
  let asked = 0;
  const voters = async (): Promise<readonly object[]> => {
    await setTimeout(2_000);
    const outcome = outcomes[asked++];
    if (outcome === 'fails') throw new Error('no answer');
    return [{ works: true }, { works: outcome === 'works' }];
  };
  const sources = { apis: [], etcdMembers: { voters }, cpuWait: () => 60_000 + asked * starved };
  const timeouts = { etcd: 3_000, inspection: 3_000 };
  const facts = await observe(sources as unknown as Sources, timeouts, new AbortController().signal);
  return { works: valueOf(facts.voters)?.[1]?.works, asked };
}

it('etcd is not blamed for a deadline that has passed while this process got no processor', async () => {
  assert.deepEqual(await look(1_800, 'down', 'works'), { works: true, asked: 2 });
  assert.deepEqual(await look(1_800, 'fails', 'works'), { works: true, asked: 2 });
  assert.deepEqual(await look(1_800, 'works'), { works: true, asked: 1 });
});

it('a process that could run reports a fault of etcd at once', async () => {
  assert.deepEqual(await look(900, 'down'), { works: false, asked: 1 });
  assert.deepEqual(await look(900, 'fails'), { works: undefined, asked: 1 });
});

it('lasting load does not hide a fault of etcd', async () => {
  assert.deepEqual(await look(1_800, 'down', 'down'), { works: false, asked: 2 });
  assert.deepEqual(await look(1_800, 'down', 'fails'), { works: false, asked: 2 });
});
