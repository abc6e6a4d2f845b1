import { spawnSync } from 'node:child_process';
import { chownSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { compiled, inRepository } from './checkout.mjs';
import { Problem } from './problem.mjs';
import { runProgram } from './program.mjs';

const nobody = 65534;

/**
 * Runs one of this project's programs, such as the demo, in the foreground. The program runs as an unprivileged user,
 * because PostgreSQL refuses to run as root. If this process is root, the program runs as the user who called sudo (or
 * as `nobody` if sudo was not used).
 * @returns the program's exit status, as a shell would report it
 */
export async function runAsOrdinaryUser(name, args) {
  if (process.getuid() !== 0) return runProgram(compiled(name), args);
  const [uid, gid] = ['SUDO_UID', 'SUDO_GID'].map((variable) => Number(process.env[variable]) || nobody);
  const home = `/var/cache/pgcm-demo/${uid}`;
  mkdirSync(home, { recursive: true });
  chownSync(home, uid, gid);
  const options = { uid, gid, cwd: '/', env: { ...process.env, HOME: home, XDG_CACHE_HOME: home } };
  if (spawnSync(process.execPath, [compiled(name), '--help'], options).status === 0) {
    return runProgram(compiled(name), args, options);
  }
  // Even --help failed: the unprivileged user cannot read the checkout, perhaps because it is in /root. So run the
  // program from a copy that this user owns.
  const copy = mkdtempSync(join(home, 'pgcm-copy-'));
  const parts = ['demo', 'dist', 'node_modules', 'proto', 'templates', 'package.json'].map((part) =>
    inRepository(part),
  );
  run('cp', '-r', process.execPath, ...parts, copy);
  run('chown', '-R', `${uid}:${gid}`, copy);
  const status = await runProgram(join(copy, 'dist', `${name}.js`), args, {
    ...options,
    node: join(copy, 'node'),
  });
  // With --keep, the demo's cluster is still running and needs the copied files. demo/stop.ts removes them later.
  if (!args.includes('--keep')) rmSync(copy, { recursive: true, force: true });
  return status;
}

function run(...[file, ...args]) {
  const { status, error } = spawnSync(file, args, { stdio: ['ignore', 'inherit', 'inherit'] });
  if (status !== 0) throw new Problem(`${file} ended with ${error?.message ?? `status ${status}`}`);
}
