import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { getEventListeners } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { describeError, hasCode } from '../../src/domain/errors.js';
import { exec, execOk } from '../../src/util/exec.js';
import { eventually } from '../support/eventually.js';

export const needsRealTime = 'the tests run child processes that must time out';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-exec-'));
after(() => rmSync(folder, { recursive: true }));
const usual = { signal: new AbortController().signal, timeout: 60_000 };
const sh = (script: string): [string, string[]] => ['sh', ['-c', script]];

/** Waits until a script has written a pid into the file `name`, and returns the pid. */
async function pidIn(name: string): Promise<number> {
  const file = join(folder, name);
  await eventually(() => existsSync(file) && readFileSync(file, 'utf8').endsWith('\n'));
  return Number(readFileSync(file, 'utf8'));
}

/** True if the process exists and is not a zombie. */
function isRunning(pid: number): boolean {
  try {
    return !/^State:\s*[ZX]/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'));
  } catch {
    return false;
  }
}

describe('exec', () => {
  it('returns output and status, and does not use a shell', async () => {
    const result = await exec('printf', ['%s|%s', '$HOME; id', '`x`'], usual);
    assert.deepEqual(result, { stdout: '$HOME; id|`x`', stderr: '', status: 0 });
    assert.deepEqual(await exec(...sh('echo out; echo err >&2; exit 3'), usual), {
      stdout: 'out\n',
      stderr: 'err\n',
      status: 3,
    });
    assert.equal(getEventListeners(usual.signal, 'abort').length, 0);
  });

  it('decodes a UTF-8 character that is split across two chunks of output', async () => {
    const { stdout } = await exec(...sh("printf '\\303'; sleep 0.1; printf '\\244'"), usual);
    assert.equal(stdout, 'ä');
  });

  it('gives the program an empty input', async () => {
    assert.equal((await exec('cat', [], usual)).stdout, '');
  });

  it('reports that a program cannot be started', async () => {
    await assert.rejects(
      exec('pgcm-no-such-program', ['--x'], usual),
      (error) =>
        hasCode(error, 'unavailable') &&
        /no-such-program --x: cannot be started: .*ENOENT/.test(describeError(error)),
    );
  });

  it('reports that a program was killed by a signal', async () => {
    await assert.rejects(
      exec(...sh('kill -SEGV $$'), usual),
      (error) => hasCode(error, 'unavailable') && error.message.endsWith('terminated by signal SIGSEGV'),
    );
  });

  it('kills a program and its children at the timeout', async () => {
    const call = exec(...sh(`sleep 1000 & echo $! > ${folder}/child; wait`), { ...usual, timeout: 1_000 });
    await assert.rejects(call, (error) => hasCode(error, 'timed-out') && /within 1s/.test(error.message));
    const child = await pidIn('child');
    await eventually(() => !isRunning(child));
  });

  it('kills the orphaned children if a program dies from a signal', async () => {
    const call = exec(...sh(`sleep 1000 & echo $! > ${folder}/orphan; kill -KILL $$`), usual);
    await assert.rejects(call, (error) => hasCode(error, 'unavailable') && /SIGKILL/.test(error.message));
    const child = await pidIn('orphan');
    await eventually(() => !isRunning(child));
  });

  it('writes the input to stdin, and streams stderr to the caller', async () => {
    const said: string[] = [];
    const onError = (text: string): void => void said.push(text);
    const result = await exec('sh', ['-c', 'cat; echo done >&2'], { ...usual, input: 'secret', onError });
    assert.equal(result.stdout, 'secret');
    assert.deepEqual(said, ['done\n']);
  });

  it('shows the text of the option `what` in error messages, instead of the command line', async () => {
    const call = execOk('sh', ['-c', 'exit 1', 'password'], { ...usual, what: 'asking pg02' });
    await assert.rejects(call, (error: Error) => error.message.startsWith('asking pg02: exit status 1'));
  });

  it('kills a program when the AbortSignal fires', async () => {
    const controller = new AbortController();
    const call = exec(...sh(`echo $$ > ${folder}/aborted; exec sleep 1000`), {
      ...usual,
      signal: controller.signal,
    });
    const pid = await pidIn('aborted');
    controller.abort();
    await assert.rejects(call, { code: 'aborted' });
    await eventually(() => !isRunning(pid));
    await assert.rejects(exec('true', [], { ...usual, signal: controller.signal }), { code: 'aborted' });
  });

  it('after an abort, passes on what the program wrote to stderr before it was killed', async () => {
    const controller = new AbortController();
    const written = join(folder, 'written');
    let stderr = '';
    const call = exec(...sh(`echo last words >&2; touch ${written}; exec sleep 1000`), {
      ...usual,
      signal: controller.signal,
      onError: (text) => void (stderr += text),
    });
    // Wait synchronously, so that Node.js cannot read the program's stderr before the abort.
    execFileSync(...sh(`until test -e ${written}; do sleep 0.01; done`), { timeout: usual.timeout });
    controller.abort();
    // `exec` waits only 500 ms for the last output of a killed program. Block the event loop for longer than that,
    // to check that `exec` still reads the output when its timer has already expired.
    execFileSync('sleep', ['0.6']);
    await assert.rejects(call, { code: 'aborted' });
    assert.equal(stderr, 'last words\n');
  });

  it('does not wait for a child that has left the process group, even if the child keeps the pipes open', async () => {
    const script = `setsid sh -c 'echo $$ > ${folder}/escaped; exec sleep 1000' & wait`;
    const controller = new AbortController();
    const call = exec(...sh(script), { ...usual, signal: controller.signal });
    const pid = await pidIn('escaped');
    try {
      controller.abort();
      await assert.rejects(call, { code: 'aborted' });
      assert.equal(isRunning(pid), true);
    } finally {
      process.kill(pid, 'SIGKILL');
    }
  });

  it('passes bytes that are not UTF-8 to a program and back', async () => {
    const input = Buffer.from([0x4d, 0xfc, 0x0d, 0x0a]);
    const { stdout } = await exec('cat', [], { ...usual, input, encoding: 'latin1' });
    assert.deepEqual(Buffer.from(stdout, 'latin1'), input);
  });

  it('kills a program that prints more than maxOutput', async () => {
    await assert.rejects(
      exec('yes', [], { ...usual, maxOutput: 10_000 }),
      (error) => hasCode(error, 'invalid-answer') && /more than 10000/.test(error.message),
    );
  });
});

describe('execOk', () => {
  it('quotes the stderr of a failed program, or its stdout if stderr is empty', async () => {
    await assert.rejects(execOk(...sh('echo why >&2; exit 7'), usual), { message: /exit status 7: why$/ });
    await assert.rejects(execOk(...sh('echo because; exit 7'), usual), {
      message: /exit status 7: because$/,
    });
    await assert.rejects(execOk('false', [], usual), {
      message: /exit status 1: the program printed nothing$/,
    });
    assert.equal((await execOk('true', [], usual)).status, 0);
  });
});
