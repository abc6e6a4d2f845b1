import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtemp, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { env } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import { removeTree } from '../../util/files/folders.js';
import type { CommandOutput } from '../context.js';

/**
 * Lets the user edit a text, and runs `use` with the file. Unless that returns 0, the file stays, so that no work is lost.
 * @returns the exit status
 */
export async function withEdited(
  text: string,
  stderr: CommandOutput,
  use: (file: string) => Promise<number>,
): Promise<number> {
  const folder = await mkdtemp(join(tmpdir(), 'pgcm-'));
  const file = join(folder, 'config.toml');
  await writeFile(file, text, { mode: 0o600 });
  let status = 1;
  try {
    // The variable may contain arguments, as for git.
    const editor = env['VISUAL'] || env['EDITOR'] || 'editor';
    const child = spawn('sh', ['-c', `${editor} "$1"`, 'sh', file], { stdio: 'inherit' });
    const [ended] = (await once(child, 'exit')) as [number | null];
    if (ended !== 0)
      throw new PgcmError('usage', `the editor (${editor}) failed. To use another one, set EDITOR`);
    status = await use(file);
    return status;
  } finally {
    if (status === 0) await removeTree(folder);
    else
      stderr.write(
        `Your text is in ${file}. To continue with it, correct it and run: pgcm config edit ${file}\n`,
      );
  }
}
