import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../../util/exec.js';
import { LARGE_FILE } from '../../util/files/user-file.js';

const LOG_LINES = 5_000;
const LIMIT: Milliseconds = 30_000;

/** The last lines that a unit has logged. */
export async function journal(unit: string, signal: AbortSignal): Promise<string> {
  const args = ['--unit', unit, '--lines', String(LOG_LINES), '--output', 'short-iso-precise', '--no-pager'];
  const { status, stdout, stderr } = await exec('journalctl', args, {
    signal,
    timeout: LIMIT,
    maxOutput: LARGE_FILE,
  });
  // Without the right to read the journal, journalctl only prints a hint.
  const isEmpty = /^(-- No entries --)?\s*$/.test(stdout);
  if (status !== 0 || (isEmpty && /permission|not seeing/i.test(stderr)))
    throw new PgcmError('unavailable', stderr);
  return isEmpty ? '' : stdout;
}
