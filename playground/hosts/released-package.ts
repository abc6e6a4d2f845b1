import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { packageEnvironment } from '../host-node.js';
import { cacheRoot, makePrivate, repository } from '../paths.js';

const run = promisify(execFile);
const architecture = process.arch === 'x64' ? 'amd64' : process.arch;

/**
 * Builds the Debian package of an earlier commit with that commit's own scripts, unless the package is cached.
 * @returns the path of the package
 */
export async function releasedPackage(commit: string): Promise<string> {
  const cache = join(cacheRoot(process.env), 'releases');
  const file = join(cache, `${commit}_${architecture}.deb`);
  if (existsSync(file)) return file;
  makePrivate(cache);
  const checkout = mkdtempSync(join(cache, 'building-'));
  try {
    await unpack(commit, checkout);
    const command = [join(checkout, 'scripts/run.mjs'), 'package', '--arch', architecture];
    const { stdout } = await run(process.execPath, command, {
      env: packageEnvironment(),
      timeout: 20 * 60_000,
    }).catch((cause: unknown) => {
      throw new Error(`cannot build the package of commit ${commit}: ${String(cause)}`, { cause });
    });
    renameSync(stdout.trim(), file);
    return file;
  } finally {
    rmSync(checkout, { recursive: true });
  }
}

async function unpack(commit: string, folder: string): Promise<void> {
  const archive = join(folder, 'source.tar');
  // This runs as root, and the checkout may belong to somebody else.
  const safe = ['-c', `safe.directory=${repository}`];
  const args = [...safe, 'archive', '--output', archive, commit];
  await run('git', args, { cwd: repository, timeout: 60_000 }).catch((cause: unknown) => {
    throw new Error(
      `cannot read commit ${commit} from the git history of ${repository}. This needs a clone with the whole history. ` +
        `In a shallow clone, run: git fetch --unshallow\n${String(cause)}`,
      { cause },
    );
  });
  await run('tar', ['--extract', '--file', archive], { cwd: folder, timeout: 60_000 });
  rmSync(archive);
  // Without a commit, the package's version would have today's date, and apt would take an upgrade for a downgrade.
  const { stdout: date } = await run('git', [...safe, 'log', '-1', '--format=%cI', commit], {
    cwd: repository,
  });
  const options = { cwd: folder, env: { ...process.env, GIT_COMMITTER_DATE: date.trim() }, timeout: 60_000 };
  const author = ['-c', 'user.name=pgcm', '-c', 'user.email=pgcm@localhost', '-c', 'commit.gpgSign=false'];
  for (const step of [
    ['init'],
    ['add', '--all'],
    [...author, 'commit', '--quiet', '--no-verify', '-m', commit],
  ])
    await run('git', step, options);
}
