import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../../../playground/exec.js';
import { repository } from '../../../playground/paths.js';

export const playgroundProgram = join(repository, 'dist/playground/main.js');

/**
 * Removes every playground whose state is in `folder`: a playground keeps running if its test is killed.
 * @returns a complaint for each, because a test must remove its own playground
 */
export async function endLeftPlaygrounds(folder: string): Promise<readonly string[]> {
  const complaints: string[] = [];
  // The folder is deleted together with the last playground.
  for (const name of existsSync(folder) ? readdirSync(folder) : []) {
    const down = [
      `PGCM_PLAYGROUND_DIR=${folder}`,
      process.execPath,
      playgroundProgram,
      'down',
      '--name',
      name,
    ];
    const { status, stdout, stderr } = await run('env', down, { timeoutMs: 300_000 });
    if (status === 0 && stdout.includes('there was no playground')) continue;
    const outcome = status === 0 ? 'removed it.' : `could not remove it: ${stderr.trim()}`;
    complaints.push(`the test did not remove its playground '${name}'. The test runner ${outcome}`);
  }
  return complaints;
}
