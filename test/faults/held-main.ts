/**
 * A variant of `pgcm failover` that blocks in a chosen step, so that a test can kill a process at exactly that point.
 * To start this program on a host of the playground, run `node /opt/pgcm/dist/test/faults/held-main.js failover ...`.
 * Environment variables:
 *   TEST_HOLD_AT    where to block, as STEP:POINT, for example migrate:begin (see hold.ts)
 *   TEST_HOLD_FILE  the step continues when this file is deleted
 * When the step blocks, the program prints a JSON line with the event `test.held` on stderr.
 */
import type { CommandOutput } from '../../src/cli/context.js';
import { runFailover } from '../../src/cli/switchover/failover.js';
import { allCommands, run } from '../../src/cli/run.js';
import { switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { abortOnSignals } from '../../src/util/tasks/interrupt.js';
import { heldSteps, holdPoints, type Hold } from './hold.js';

const [step = '', word] = (process.env['TEST_HOLD_AT'] ?? '').split(':');
const point = holdPoints.find((name) => name === word);
const file = process.env['TEST_HOLD_FILE'];
if (point === undefined || file === undefined)
  throw new Error(
    `set TEST_HOLD_AT to STEP:POINT (POINT is one of ${holdPoints.join(', ')}), and TEST_HOLD_FILE to the path of a file`,
  );

const tell = (hold: Hold): void => {
  process.stderr.write(
    `${JSON.stringify({ event: 'test.held', step: hold.step, point: hold.point, file: hold.file })}\n`,
  );
};
const steps = heldSteps(switchoverSteps, { step, point, file, tell });
const output = (stream: NodeJS.WriteStream): CommandOutput => ({
  write: (text) => void stream.write(text),
  isTerminal: false,
});

process.exitCode = await run(
  process.argv.slice(2),
  process.env,
  { stdout: output(process.stdout), stderr: output(process.stderr) },
  abortOnSignals(process),
  { ...allCommands, failover: () => Promise.resolve({ run: (context) => runFailover(context, { steps }) }) },
);
// Exit explicitly, as src/main.ts does, because an open connection would keep the process alive.
process.exit();
