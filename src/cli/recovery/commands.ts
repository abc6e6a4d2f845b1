import { stat } from 'node:fs/promises';
import { execPath } from 'node:process';
import { hasCode, PgcmError } from '../../domain/errors.js';
import type { System } from '../../setup/system.js';
import { exec } from '../../util/exec.js';
import { programFile } from '../../util/files/package-root.js';
import type { CommandOutput } from '../context.js';

/** What the commands of a recovery share. */

const REFUSED = 3;

/** Turns a refusal into its exit status. */
export async function refusing(stderr: CommandOutput, work: () => Promise<void>): Promise<number> {
  try {
    await work();
    return 0;
  } catch (error) {
    if (!hasCode(error, 'refused')) throw error;
    stderr.write(`pgcm: refused: ${error.message}\n`);
    return REFUSED;
  }
}

/** Once something has changed, a refusal is a failure. */
export function unfinished(command: string, stderr: CommandOutput): (error: unknown) => never {
  return (error) => {
    if (hasCode(error, 'aborted'))
      stderr.write(`pgcm: the work is not finished. To go on, run pgcm ${command} again\n`);
    if (!(error instanceof PgcmError) || error.code === 'aborted') throw error;
    throw new PgcmError('unavailable', `${error.message}. To go on, run pgcm ${command} again`, {
      cause: error.cause,
    });
  };
}

export interface DataOwner {
  readonly system: System;
  readonly configFile: string;
  readonly stateDirectory: string;
  readonly signal: AbortSignal;
}

export type DataAction = 'look' | 'seal' | 'seal-with-archive' | 'remember' | 'discard' | 'give-up';

/** Root must not write into folders of PostgreSQL's user, who could have put a link there. @returns the output */
export async function asDataOwner(
  { system, configFile, stateDirectory, signal }: DataOwner,
  action: DataAction,
  input = '',
): Promise<string> {
  const owner = await system.run('id', ['--name', '--user', String((await stat(stateDirectory)).uid)]);
  const pgcm = [
    execPath,
    programFile(),
    'recover-data',
    action,
    ...(configFile === '' ? [] : ['--config-file', configFile]),
  ];
  // The program must not outlive a command that is killed: the next run would work beside it.
  const args = [
    '--chdir=/',
    'setpriv',
    '--reuid',
    owner,
    '--regid',
    String((await stat(stateDirectory)).gid),
    '--init-groups',
    '--pdeathsig',
    'KILL',
    ...pgcm,
  ];
  const { status, stdout, stderr } = await exec('env', args, {
    signal,
    input,
    timeout: Infinity,
    what: `pgcm recover-data ${action}`,
  });
  if (status === 0) return stdout;
  const why = (
    stderr
      .trim()
      .split('\n')
      .findLast((line) => line.startsWith('pgcm: ')) ?? stderr.trim()
  ).replace(/^pgcm: (refused: )?/, '');
  throw new PgcmError(status === REFUSED ? 'refused' : 'unavailable', why);
}
