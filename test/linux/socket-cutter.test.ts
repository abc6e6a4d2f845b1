import assert from 'node:assert/strict';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { env } from 'node:process';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { events } from '../../src/domain/events.js';
import { SocketCutter } from '../../src/util/net/socket-cutter.js';
import { FakeLog } from '../fakes/log.js';

export const needsRealTime = 'the tests run child processes that must time out';

const address = parseAddress('10.77.0.11');
const never = new AbortController().signal;

describe('the code that closes the connections to a lost primary', () => {
  let dir: string;
  let path: string | undefined;
  let log: FakeLog;
  let cutter: SocketCutter;

  beforeEach(async () => {
    dir = await mkdtemp(join(tmpdir(), 'pgcm-ss-'));
    path = env['PATH'];
    env['PATH'] = `${dir}:${path ?? ''}`;
    log = new FakeLog();
    cutter = new SocketCutter(5432, log);
  });
  afterEach(async () => {
    env['PATH'] = path;
    await rm(dir, { recursive: true });
  });

  /** Installs a fake `ss` that writes its arguments to a file, one per line. */
  const install = (script: string): Promise<void> =>
    writeFile(join(dir, 'ss'), `#!/bin/sh\nprintf '%s\\n' "$@" > ${dir}/argv\n${script}\n`, { mode: 0o755 });
  const argv = async (): Promise<string> =>
    (await readFile(join(dir, 'argv'), 'utf8')).trim().split('\n').join(' ');
  const told = (): readonly unknown[] =>
    log.of(events.socketsDestroyed).map(({ connections, error }) => connections ?? error);

  it('closes only TCP connections to the address and port of the lost primary, and logs how many were closed', async () => {
    await install("printf 'ESTAB 0 0 a b\\nSYN-SENT 0 1 c d\\n'");
    await cutter.cut(address, never);
    assert.equal(await argv(), '--no-header --tcp --numeric --kill dst 10.77.0.11:5432');
    assert.deepEqual(told(), [2]);
  });

  it('writes an IPv6 address in the form that ss accepts', async () => {
    await install(':');
    await cutter.cut(parseAddress('2001:db8::1'), never);
    assert.match(await argv(), / dst \[2001:db8::1\]:5432$/);
  });

  // `ss` prints nothing if there were no connections, and also if it lacked permission to close them. pgcm cannot tell
  // these cases apart, so it logs neither a success nor a failure.
  it('logs nothing if ss has closed no connection', async () => {
    await install(':');
    await cutter.cut(address, never);
    assert.deepEqual(told(), []);
  });

  it('if ss fails, logs a single warning: statements may hang', async () => {
    await install("echo 'RTNETLINK answers: Operation not permitted' >&2; exit 255");
    await cutter.cut(address, never);
    await cutter.cut(address, never);
    assert.deepEqual(told(), ['RTNETLINK answers: Operation not permitted']);
    assert.match(
      log.of(events.socketsDestroyed)[0]?.msg ?? '',
      /hang until TCP reports a timeout\. See the option destroy-sockets/,
    );
  });

  it('logs the exit status if ss prints no reason', async () => {
    await install('exit 3');
    await cutter.cut(address, never);
    assert.deepEqual(told(), ['ss: exit status 3']);
  });

  it('logs that the program ss is missing, and does not throw an error', async () => {
    env['PATH'] = dir;
    await cutter.cut(address, never);
    assert.match(String(told()[0]), /^ss .*: cannot be started/);
  });

  it('logs nothing if the call is aborted, as happens when pgcm shuts down', async () => {
    await install('sleep 10');
    await cutter.cut(address, AbortSignal.timeout(50));
    await cutter.cut(address, AbortSignal.abort());
    assert.deepEqual(told(), []);
  });
});
