/** Stops a demo, and removes its files. Run `stop.js FOLDER` as root, or as the user who started the demo. */
import { readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { basename, join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { killProcesses, sendSignal } from '../src/adapters/postgres/process/processes.js';
import { packageFile } from '../src/util/files/package-root.js';
import { databaseHosts, MARK } from './names.js';

const folder = process.argv[2] ?? '';
const limitMs = 10_000;

if (!basename(folder).startsWith('pgcm-demo-')) {
  process.stderr.write(
    `'${folder}' is not the directory of a demo. To list the demo directories, run: ls -d /tmp/pgcm-demo-*\n`,
  );
  process.exit(2);
}

const { uid, gid } = statSync(folder);
if (process.getuid?.() === 0) {
  process.setgroups?.([gid]);
  process.setgid?.(gid);
  process.setuid?.(uid);
}
for (let left = marked(); left.length > 0; left = marked()) {
  for (const pid of left) sendSignal(pid, 'SIGKILL');
  await delay(5);
}
// Child processes of the postmaster may still run. The loop above finds processes by an environment variable, but /proc
// shows no environment for these children. So find them by their data directory.
for (const host of databaseHosts) {
  await killProcesses(join(folder, host, 'data'), limitMs, AbortSignal.timeout(limitMs));
}
rmSync(folder, { recursive: true });
// A demo that was started as root may have run from a temporary copy of the checkout (see
// scripts/lib/ordinary-user.mjs). Remove that copy, too.
const code = packageFile();
if (basename(code).startsWith('pgcm-copy-')) rmSync(code, { recursive: true });

/** Finds the processes of this demo by their environment variable DEMO_FOLDER. */
function marked(): number[] {
  const mark = `${MARK}=${folder}`;
  return readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name) && environmentOf(name).includes(mark))
    .map(Number);
}

/** Returns an empty list if the process has exited, or belongs to another user. */
function environmentOf(pid: string): readonly string[] {
  try {
    return readFileSync(`/proc/${pid}/environ`, 'utf8').split('\0');
  } catch {
    return [];
  }
}
