import assert from 'node:assert/strict';
import { execFileSync, spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type AddressInfo, type Socket } from 'node:net';
import { closeSync, mkdtempSync, openSync, readdirSync, readFileSync, readlinkSync, rmSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import type { Readable } from 'node:stream';
import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { temporaryFile } from '../support/config.js';
import { eventually } from '../support/eventually.js';

export const needsRealTime = 'the tests run pgcm as a child process';

/** The entry point of pgcm, the program under test. Each test starts pgcm in a separate process. */
const main = fileURLToPath(new URL('../../src/main.js', import.meta.url));

interface Ended {
  readonly code: number | null;
  readonly signal: string | null;
  readonly stderr: string;
}

function start(args: readonly string[], stdout: 'pipe' | number = 'pipe', third?: number): ChildProcess {
  const { PATH } = process.env;
  return spawn(process.execPath, [main, ...args], {
    stdio: ['ignore', stdout, 'pipe', third ?? 'ignore'],
    env: { PATH },
  });
}

async function ended(child: ChildProcess): Promise<Ended> {
  let stderr = '';
  child.stderr?.on('data', (chunk: Buffer) => (stderr += chunk.toString()));
  const [code, signal] = (await once(child, 'close')) as [number | null, string | null];
  return { code, signal, stderr };
}

/**
 * Whether the program has set its signal handlers. SigCgt shows which signals a process catches (man proc_pid_status).
 * Node itself catches SIGINT and SIGTERM from the start. Only pgcm catches SIGHUP, so this function checks SIGHUP.
 */
function isReady({ pid }: ChildProcess): boolean {
  const status = readFileSync(`/proc/${pid ?? 0}/status`, 'utf8');
  const caught = BigInt(`0x${/^SigCgt:\s*([0-9a-f]+)$/m.exec(status)?.[1] ?? '0'}`);
  return ((caught >> BigInt(constants.signals.SIGHUP - 1)) & 1n) === 1n;
}

/**
 * Whether the program has opened the pipe /dev/fd/3. The test must wait for this before it closes the write end of the
 * pipe, because open() blocks forever on a pipe that has no writer.
 */
function isReading({ pid }: ChildProcess): boolean {
  const folder = `/proc/${pid ?? 0}/fd`;
  const pipe = readlinkSync(`${folder}/3`);
  return readdirSync(folder).filter((fd) => linkOf(`${folder}/${fd}`) === pipe).length > 1;
}

/** Reads a symbolic link in /proc/PID/fd. Returns undefined if the program has already closed the file descriptor. */
function linkOf(path: string): string | undefined {
  try {
    return readlinkSync(path);
  } catch {
    return undefined;
  }
}

/** Creates a real pipe for a child process to read from. Node's stdio option 'pipe' would create a socket instead. */
function openPipe(): { readonly read: number; readonly close: () => void } {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-main-'));
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  // Open the FIFO in read-write mode first. Opening only one end would block until the other end is open.
  const write = openSync(path, 'r+');
  const read = openSync(path, 'r');
  rmSync(folder, { recursive: true });
  return { read, close: () => closeSync(write) };
}

describe('the program', () => {
  it('succeeds even if the reader closes stdout early', async () => {
    const child = start(['show-config']);
    child.stdout?.destroy();
    assert.deepEqual(await ended(child), { code: 0, signal: null, stderr: '' });
  });

  it('exits with the right status even if the reader closes stderr early', async () => {
    const child = start(['proxy', '--nonsense']);
    child.stderr?.destroy();
    child.stdout?.resume();
    assert.deepEqual(await ended(child), { code: 2, signal: null, stderr: '' });
  });

  it('fails if it cannot write its output, and reports the error', async () => {
    const result = await ended(start(['show-config'], openSync('/dev/full', 'w')));
    assert.equal(result.code, 1);
    assert.match(result.stderr, /^pgcm: could not write to stdout: ENOSPC/);
  });

  for (const [signal, status] of [
    ['SIGINT', 130],
    ['SIGTERM', 143],
    ['SIGHUP', 129],
  ] as const) {
    it(`exits with status ${status} when ${signal} interrupts it`, async () => {
      // The configuration file is a pipe to which nobody writes. So the program is still waiting for data when the
      // signal arrives.
      const pipe = openPipe();
      const child = start(['show-config', '--config-file', '/dev/fd/3'], 'pipe', pipe.read);
      closeSync(pipe.read);
      const result = ended(child);
      let heard = false;
      child.stderr?.on('data', () => (heard = true));
      await eventually(() => isReady(child) && isReading(child));
      child.kill(signal);
      await eventually(() => heard);
      pipe.close();
      assert.deepEqual(await result, {
        code: status,
        signal: null,
        stderr: `pgcm: interrupted by ${signal}\n`,
      });
    });
  }

  it('after a SIGTERM during the switchover checks, reports that the primary was not moved', async () => {
    // This server accepts connections but never answers. So `pgcm failover` hangs in its checks until the signal
    // arrives.
    const silent = createServer().listen(0, '127.0.0.1');
    const connections: Socket[] = [];
    silent.on('connection', (socket) => connections.push(socket));
    await once(silent, 'listening');
    const at = `127.0.0.1:${(silent.address() as AddressInfo).port}`;
    try {
      const child = start([
        ...['failover', '--json', '--etcd-endpoints', `http://${at}`, '--failover-api-endpoints', at],
        ...['--health-check-timeout', '30s', '--etcd-timeout', '30s', '--etcd-dial-timeout', '30s'],
      ]);
      const result = ended(child);
      let [told, report] = ['', ''];
      child.stderr?.on('data', (chunk: Buffer) => (told += chunk.toString()));
      child.stdout?.on('data', (chunk: Buffer) => (report += chunk.toString()));
      await eventually(() => /"event":"clients\.health_check"/.test(told));
      child.kill('SIGTERM');
      const { code, signal, stderr } = await result;
      assert.deepEqual([code, signal], [143, null], stderr);
      const end = switchoverReport.parse(Buffer.from(report), '');
      assert.deepEqual(
        [end.code, end.status, end.pause, end.steps.map(({ name }) => name)],
        ['switchover-interrupted', 143, 0, ['check']],
      );
    } finally {
      for (const socket of connections) socket.destroy();
      silent.close();
    }
  });

  it('exits with status 0 on SIGTERM when it runs as a daemon', async () => {
    const template = temporaryFile('[databases]\napp = host={{.Host}}\n');
    const child = start([
      'proxy',
      // Nothing listens at this address, so the daemon keeps trying to connect to etcd.
      ...['--etcd-endpoints', 'http://127.0.0.1:1', '--etcd-dial-timeout', '100ms'],
      ...['--pgbouncer-config-template-file', template, '--pgbouncer-config-file', `${template}.ini`],
      ...['--pgbouncer-socket-dir', '/nonexistent', '--http-address', 'off'],
      `--proxy-socket=${template}.sock`,
    ]);
    const result = ended(child);
    await once(child.stderr as Readable, 'data');
    child.kill('SIGTERM');
    const { code, signal, stderr } = await result;
    assert.deepEqual([code, signal], [0, null], stderr);
    assert.match(stderr, /"event":"shutdown\.start"/);
  });
});
