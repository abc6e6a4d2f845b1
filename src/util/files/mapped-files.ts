import { readFile } from 'node:fs/promises';

export interface MappedFile {
  readonly path: string;
  /** Whether the file was replaced or deleted since the process loaded it, as in an update of its package. */
  readonly isReplaced: boolean;
}

/** Code in shared memory or in a temporary file looks deleted from the start. */
const NOT_INSTALLED = /^\/(dev\/zero|memfd:|SYSV|\[)|\/#\d+$/;

/** The program and the libraries of a process. Empty if it has ended, or belongs to another user. */
export async function mappedFiles(pid: number): Promise<readonly MappedFile[]> {
  const maps = await readFile(`/proc/${pid}/maps`, 'utf8').catch(() => '');
  return [...maps.matchAll(/^\S+ ..x. \S+ \S+ \S+ +(\/.*?)( \(deleted\))?$/gm)]
    .map(([, path = '', deleted]) => ({ path, isReplaced: deleted !== undefined }))
    .filter(({ path }) => !NOT_INSTALLED.test(path));
}

export async function runsReplacedCode(pid: number): Promise<boolean> {
  return (await mappedFiles(pid)).some(({ isReplaced }) => isReplaced);
}
