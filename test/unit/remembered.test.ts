import assert from 'node:assert/strict';
import { it } from 'node:test';
import { untilChanged } from '../../src/util/tasks/remembered.js';

it('a result is made again only for other arguments, or after an error', () => {
  const made: string[] = [];
  const textOf = untilChanged(({ bytes }: { readonly bytes: Buffer }) => {
    made.push(bytes.toString());
    return bytes.toString() || assert.fail('empty');
  });
  for (const text of ['a', 'a', 'b', 'b', '', '', 'a']) {
    const call = (): string => textOf({ bytes: Buffer.from(text) });
    if (text === '') assert.throws(call, /empty/);
    else assert.equal(call(), text);
  }
  assert.deepEqual(made, ['a', 'b', '', '', 'a']);
});
