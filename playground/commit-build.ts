/** Builds another commit of pgcm from the git history. */
import { chmodSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { messageOf, PlaygroundError } from './errors.js';
import { runChecked } from './exec.js';
import { repository } from './paths.js';

/** Arguments for git. This runs as root, and the checkout may belong to somebody else. */
export const inCheckout = ['-c', `safe.directory=${repository}`, '-C', repository];

/** Does nothing if the folder exists. It appears only when the build is complete. */
export async function buildCommit(
  commit: string,
  folder: string,
  { log, signal }: { readonly log: (line: string) => void; readonly signal: AbortSignal },
): Promise<void> {
  if (existsSync(folder)) return;
  log(`building commit ${commit} in ${folder}`);
  mkdirSync(dirname(folder), { recursive: true });
  const draft = mkdtempSync(join(dirname(folder), 'building-'));
  try {
    await build(commit, draft, signal);
    // Another command may have been quicker.
    if (!existsSync(folder)) renameSync(draft, folder);
  } finally {
    rmSync(draft, { recursive: true, force: true });
  }
}

async function build(commit: string, folder: string, signal: AbortSignal): Promise<void> {
  const options = { timeoutMs: 600_000, signal };
  const archive = join(folder, 'source.tar');
  await runChecked('git', [...inCheckout, 'archive', '--output', archive, commit], options).catch(
    (cause: unknown) => {
      signal.throwIfAborted();
      throw new PlaygroundError(`${messageOf(cause)}\nIn a shallow clone, run: git fetch --unshallow`, 1, {
        cause,
      });
    },
  );
  await runChecked('tar', ['--extract', '--file', archive, '--directory', folder], options);
  rmSync(archive);
  // Even for --help, the commit's own script installs the dependencies and compiles the code.
  await runChecked(process.execPath, [join(folder, 'scripts', 'run.mjs'), 'playground', '--help'], options);
  // The user postgres runs pgcm from this folder.
  chmodSync(folder, 0o755);
}
