import assert from 'node:assert/strict';
import { it } from 'node:test';
import { plan } from '../../src/operations/plan.js';
import type { World } from '../../src/operations/planning.js';
import { operationOf } from '../support/operations.js';

const UNCHANGED = /^the cluster keeps its present data$/;
const UNSURE = /^a may have replaced .* the restored data, and pgcm restore --undo/;
const REPLACED = /so clients now use the restored data\. b keeps .* pgcm restore --undo/;

const cases: readonly [{ phase: string; flags?: string[]; problem?: string }, RegExp][] = [
  [{ phase: 'prepare' }, UNCHANGED],
  [{ phase: 'halt' }, UNCHANGED],
  [{ phase: 'swap' }, UNSURE],
  [{ phase: 'swap', problem: 'the disk is full' }, UNSURE],
  [{ phase: 'swap', problem: '' }, REPLACED],
  [{ phase: 'start' }, REPLACED],
  [{ phase: 'follow' }, REPLACED],
  [{ phase: 'follow', flags: ['undo'] }, /now use the data from before the restore\. .* --undo/],
  [{ phase: 'discard', flags: ['refresh'] }, /use the new data, .* deleted already$/],
  [{ phase: 'discard', flags: ['discard'] }, /use the present data, .* deleted already$/],
];

for (const [state, expected] of cases)
  it(`a cancelled restore says which data the clients use: ${JSON.stringify(state)}`, () => {
    const { problem, ...fields } = state;
    const orders = [{ id: '1', member: 'a', kind: 'swap' }] as const;
    const next = plan({
      operation: operationOf('restore', { ...fields, to: 'a', orders, isCancelled: true }),
      spec: { restored: { keeper: 'b' } },
      reports: problem === undefined ? [] : [{ name: 'a', answer: { order: '1', problem } }],
    } as unknown as World);
    assert.ok(next.kind === 'end' && next.result === 'cancelled');
    assert.match(next.message, expected);
  });
