import { execFile } from 'node:child_process';
import { performance } from 'node:perf_hooks';
import { repository } from '../../../playground/paths.js';
import { noResult, total, type Print, type Result } from './results.js';

const programs: Readonly<Record<string, readonly string[]>> = {
  oxlint: ['node_modules/oxlint/bin/oxlint'],
  oxfmt: ['node_modules/oxfmt/bin/oxfmt', '--check'],
  imports: ['scripts/test/imports.mjs'],
  deletions: ['scripts/test/deletions.mjs'],
  sentences: ['scripts/test/sentences.mjs'],
  'manager names': ['scripts/test/manager-names.mjs'],
  'platform names': ['scripts/test/platform-names.mjs'],
};

export async function lint(print: Print, signal: AbortSignal): Promise<Result> {
  const start = performance.now();
  const check = ([name, args]: [string, readonly string[]]): Promise<Result> =>
    new Promise((resolve) => {
      const options = { cwd: repository, signal, timeout: 600_000, maxBuffer: 2 ** 26 };
      execFile(process.execPath, args, options, (error, stdout, stderr) => {
        print(`${stdout}${stderr}${error === null ? '✔' : '✖'} ${name}\n`);
        resolve(error === null ? { ...noResult, passed: 1 } : { ...noResult, failed: [name] });
      });
    });
  return { ...total(await Promise.all(Object.entries(programs).map(check))), ms: performance.now() - start };
}
