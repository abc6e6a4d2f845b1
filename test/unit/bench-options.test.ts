import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { readOptions } from '../../bench/cli/arguments.js';
import { alternate } from '../../bench/common/compare.js';
import { milliseconds, someOf } from '../../bench/cli/program.js';
import { silenceIn, speedOf } from '../../bench/cli/conditions.js';

describe('a comparison with another commit', () => {
  it('gives both builds the same blocks, and lets them take turns at going first', () => {
    const blocks = alternate(5, 2).map(
      ({ numbers, isOtherBuild }) => `${isOtherBuild ? 'B' : 'A'}${numbers.join('')}`,
    );
    assert.deepEqual(blocks, ['A12', 'B12', 'B34', 'A34', 'A5', 'B5']);
  });
});

describe('the options of the benchmarks', () => {
  it('may be combined if they do not conflict', () => {
    for (const line of [
      'switchover --busy --against x --block 2',
      'loss --flush 5ms --against x',
      'pooler --against x',
      'size --only rejoin,patroni --against x',
      'peers --flush 5ms',
      'weather --silence-timeout 5s --patroni-runs 2 --rate 10',
      'switchover --report --delay 2ms',
      'switchover --pgbench --proxies 0',
    ])
      assert.doesNotThrow(() => readOptions(line.split(' ')), line);
  });

  it('are refused if they would have no effect, or conflict', () => {
    const refusals = {
      'loss --busy': /--busy is not an option of 'loss'/,
      'switchover --pgbench --proxies 3': /--pgbench and --proxies cannot be combined/,
      'switchover --busy --delay 2ms': /--busy and --delay cannot be combined/,
      'idle --against x --name y': /--against and --name cannot be combined/,
      'routes --flush 5ms': /--flush is not an option of 'routes'/,
      'loss --flush 5ms --cluster patroni': /--flush needs a native cluster/,
      'switchover --flush 5ms --delay 2ms': /--flush and --delay cannot be combined/,
      'overview --silence-timeout 5s': /--silence-timeout is not an option of 'overview'/,
      'loss --silence-timeout 5s --cluster patroni': /--silence-timeout needs a native cluster/,
      'weather --disks memory': /--disks is not an option of 'weather'/,
      'loss --block 2': /--block needs --against/,
      'switchover --busy --cluster patroni': /needs a native cluster/,
    };
    for (const [line, message] of Object.entries(refusals))
      assert.throws(() => readOptions(line.split(' ')), message);
  });

  it("choose a cloud's disks wherever the hosts can have them, unless others are asked for", () => {
    const kinds = {
      switchover: 'cloud',
      overview: 'cloud',
      weather: 'cloud',
      'loss --flush 5ms': 'slow',
      'peers --disks memory': undefined,
      'switchover --cold': undefined,
      'switchover --warm': undefined,
      'loss --cluster pacemaker': undefined,
      'loss --name x': undefined,
    };
    for (const [line, kind] of Object.entries(kinds)) {
      const { values, positionals } = readOptions(line.split(' '));
      assert.equal(speedOf(positionals[0] ?? '', values)?.kind, kind, line);
    }
  });

  it('take a silence-timeout as pgcm does', () => {
    const read = (...args: string[]): number | undefined => silenceIn(readOptions(['loss', ...args]).values);
    assert.deepEqual([read(), read('--silence-timeout', '1.5s')], [undefined, 1_500]);
    assert.throws(() => read('--silence-timeout', '5'), /--silence-timeout/);
  });

  it('take a list of names, and choose all without one', () => {
    assert.deepEqual(someOf('only', 'c,a', ['a', 'b', 'c']), ['c', 'a']);
    assert.deepEqual(someOf('only', undefined, ['a', 'b']), ['a', 'b']);
    assert.throws(() => someOf('only', 'a,x', ['a', 'b']), /--only: 'x'/);
  });

  it('take a delay in milliseconds, with its unit', () => {
    assert.deepEqual(
      ['2ms', '0.5ms'].map((text) => milliseconds('delay', text)),
      [2, 0.5],
    );
    for (const text of ['2', '2s', '0ms', '-1ms', '1000ms'])
      assert.throws(() => milliseconds('delay', text), /--delay/);
  });
});
