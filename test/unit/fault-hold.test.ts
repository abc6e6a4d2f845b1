import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, beforeEach, describe, it } from 'node:test';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import type { SwitchoverStep } from '../../src/operations/switchover/pipeline.js';
import { heldSteps, type HoldPoint } from '../faults/hold.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const folder = mkdtempSync(join(tmpdir(), 'pgcm-hold-'));
after(() => rmSync(folder, { recursive: true }));
const file = join(folder, 'hold');

/**
 * The fault tests (`npm run test:faults`) block a step of a switchover while they kill or freeze a process. The step
 * waits as long as the file `hold` exists. The step can wait at one of three points:
 *     begin   before the step starts
 *     answer  after the step has sent a request to a node, but before it gets the reply
 *     end     after the step has done its work
 */
describe('a switchover step that is blocked by a test', () => {
  let done: string[] = [];
  let held = 0;
  const context = {
    apis: [
      {
        migrate: () => {
          done.push('asked');
          return Promise.resolve('target');
        },
      },
    ],
  } as unknown as SwitchoverContext;
  const migrate: SwitchoverStep<SwitchoverContext> = {
    name: 'migrate',
    describe: () => '',
    run: async ({ apis }) => {
      const target: unknown = await (apis[0] as unknown as { migrate: () => Promise<unknown> }).migrate();
      done.push(`answer ${String(target)}`);
    },
  };
  const other: SwitchoverStep<SwitchoverContext> = {
    name: 'other',
    describe: () => '',
    run: () => Promise.resolve(),
  };
  const run = async (point: HoldPoint, signal = new AbortController().signal): Promise<void> => {
    const steps = heldSteps([other, migrate], { step: 'migrate', point, file, tell: () => (held += 1) });
    for (const step of steps) await step.run(context, signal);
    done.push('over');
  };
  beforeEach(() => {
    done = [];
    held = 0;
    writeFileSync(file, '');
  });

  const before: Readonly<Record<HoldPoint, readonly string[]>> = {
    begin: [],
    answer: ['asked'],
    end: ['asked', 'answer target'],
  };
  for (const point of ['begin', 'answer', 'end'] as const) {
    it(`waits at "${point}" until the hold file is removed`, async () => {
      const ended = run(point);
      await eventually(() => held === 1);
      await stays(() => done.join() === before[point].join(), 100);
      rmSync(file);
      await ended;
      assert.deepEqual(done, ['asked', 'answer target', 'over']);
    });
  }

  it('stops waiting when its AbortSignal fires', async () => {
    const stop = new AbortController();
    const ended = run('begin', stop.signal);
    await eventually(() => held === 1);
    stop.abort();
    await ended;
    assert.ok(existsSync(file));
  });

  it('throws if the test names a step that does not exist', () => {
    const hold = { step: 'nothing', point: 'begin', file, tell: () => undefined } as const;
    assert.throws(() => heldSteps([migrate], hold), /no step 'nothing'/);
  });
});
