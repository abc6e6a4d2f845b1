import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { askWhileUp, patienceOf } from '../../src/checks/slow-node.js';
import type { Command } from '../../src/cli/context.js';
import { allCommands, run } from '../../src/cli/run.js';
import { switchoverArguments, switchoverOptionsOf } from '../../src/cli/switchover/switchover-flags.js';
import { sleep, untilAborted } from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';
import type { Limit } from '../../src/domain/time.js';

useVirtualTime();
const never = new AbortController().signal;

describe('a question to a node', () => {
  const upFor = (probes: number): Parameters<typeof askWhileUp>[0] => ({
    endpoint: 'pg01:8080',
    isUp: () => Promise.resolve((probes -= 1) >= 0),
  });
  const slow = { timeout: 20, patience: 600_000, ask: (_: Limit, on: AbortSignal) => sleep(100, on) };
  const hung = { ...slow, ask: (_: Limit, on: AbortSignal) => untilAborted(on) };

  it('outlasts its timeout while the host is up', async () => {
    assert.equal(await askWhileUp(upFor(Infinity), slow, never), 'elapsed');
  });

  it('ends if the host is dead, or dies meanwhile', async () => {
    for (const probes of [0, 3]) await assert.rejects(askWhileUp(upFor(probes), hung, never), /within 20ms/);
  });

  it('has a bound', async () => {
    await assert.rejects(askWhileUp(upFor(Infinity), { ...hung, patience: 50 }, never), /within 70ms/);
  });

  it('is repeated once after a partial answer', async () => {
    let asked = 0;
    const question = { ...slow, ask: () => Promise.resolve((asked += 1)), isPartial: () => true };
    assert.equal(await askWhileUp(upFor(Infinity), question, never), 2);
  });

  it('is also repeated within a limit that is not extended, if there is time', async () => {
    const answerOf = (...durations: number[]) => {
      let asked = 0;
      const ask = (_: Limit, on: AbortSignal) => sleep(durations[asked++] ?? 0, on).then(() => asked);
      return askWhileUp(upFor(0), { timeout: 20_000, patience: 0, ask, isPartial: () => true }, never);
    };
    assert.equal(await answerOf(2_000, 100), 2);
    // The partial answer says more than a timeout.
    assert.equal(await answerOf(2_000, 19_000), 1);
  });
});

describe('health-check-timeout', () => {
  async function seenByUpgrade(env: Record<string, string>): Promise<unknown> {
    let seen: unknown;
    const upgrade: Command<'upgrade'> = ({ config, flags }) => {
      seen = [
        patienceOf(config['health-check-timeout'], 'command') > 0,
        switchoverArguments(switchoverOptionsOf(config, flags)),
      ];
      return Promise.resolve(0);
    };
    const output = { write: () => undefined, isTerminal: false };
    const commands = { ...allCommands, upgrade: () => Promise.resolve({ run: upgrade }) };
    await run(
      ['upgrade', '--config-file=/dev/null'],
      env,
      { stdout: output, stderr: output },
      never,
      commands,
    );
    return seen;
  }

  it('is extended by default', async () => {
    assert.deepEqual(await seenByUpgrade({}), [true, []]);
  });

  it("is obeyed and passed on to an operation if it is set, even to the default's value", async () => {
    assert.deepEqual(await seenByUpgrade({ PGCM_HEALTH_CHECK_TIMEOUT: '2s' }), [
      false,
      ['--health-check-timeout=2s'],
    ]);
  });
});
