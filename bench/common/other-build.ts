/** Builds another commit of pgcm from the git history, and keeps the build in the playground's cache. */
import { chmodSync, existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { run, runChecked } from '../../playground/exec.js';
import { cacheRoot, makePrivate, repository } from '../../playground/paths.js';
import { UsageError } from '../cli/program.js';
import type { PlaygroundChoice } from '../cluster/with-playground.js';

const timeoutMs = 600_000;
/** The benchmarks run as root, and the checkout may belong to somebody else. */
const inCheckout = ['-c', `safe.directory=${repository}`, '-C', repository];

/** @returns the folder of the build */
export async function buildOf(
  commit: string,
  { log, signal }: Pick<PlaygroundChoice, 'log' | 'signal'>,
): Promise<string> {
  const cache = join(cacheRoot(process.env), 'builds');
  const folder = join(cache, commit);
  if (existsSync(folder)) return folder;
  log(`building commit ${commit} in ${folder}`);
  makePrivate(cache);
  const draft = mkdtempSync(join(cache, 'building-'));
  try {
    await build(commit, draft, signal);
    // Another benchmark may have been quicker.
    if (!existsSync(folder)) renameSync(draft, folder);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
  return folder;
}

export async function hashOf(name: string, signal: AbortSignal): Promise<string> {
  const args = [...inCheckout, 'rev-parse', '--verify', '--end-of-options', `${name}^{commit}`];
  const { status, stdout } = await run('git', args, { timeoutMs, signal });
  if (status === 0) return stdout.trim();
  throw new UsageError(
    `--against: the git history has no commit '${name}'. In a shallow clone, run: git fetch --unshallow`,
  );
}

async function build(commit: string, folder: string, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs, signal };
  const archive = join(folder, 'source.tar');
  await runChecked('git', [...inCheckout, 'archive', '--output', archive, commit], options);
  await runChecked('tar', ['--extract', '--file', archive, '--directory', folder], options);
  rmSync(archive);
  // Even for --help, the commit's own script installs the dependencies and compiles the code.
  await runChecked(process.execPath, [join(folder, 'scripts', 'run.mjs'), 'playground', '--help'], options);
  // On the hosts, the user postgres runs pgcm from this folder.
  chmodSync(folder, 0o755);
}
