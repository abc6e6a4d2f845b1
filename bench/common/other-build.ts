/** Builds another commit of pgcm from the git history, and keeps the build in the playground's cache. */
import { join } from 'node:path';
import { buildCommit, inCheckout } from '../../playground/commit-build.js';
import { run } from '../../playground/exec.js';
import { cacheRoot, makePrivate } from '../../playground/paths.js';
import { UsageError } from '../cli/program.js';
import type { PlaygroundChoice } from '../cluster/with-playground.js';

const timeoutMs = 600_000;

/** @returns the folder of the build */
export async function buildOf(
  commit: string,
  { log, signal }: Pick<PlaygroundChoice, 'log' | 'signal'>,
): Promise<string> {
  const cache = join(cacheRoot(process.env), 'builds');
  const folder = join(cache, commit);
  makePrivate(cache);
  await buildCommit(commit, folder, { log, signal });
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
