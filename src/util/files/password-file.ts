import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { basename, dirname, join, resolve } from 'node:path';
import { geteuid } from 'node:process';
import { describeError, PgcmError } from '../../domain/errors.js';
import { syncFolder } from './durable-write.js';
import { inFolder } from './guarded-paths.js';

export interface NewPassword {
  readonly role: string;
  readonly password: string;
}

const APPEND = constants.O_RDWR | constants.O_APPEND | constants.O_CREAT | constants.O_NOFOLLOW;

/**
 * Appends lines of the form ROLE:PASSWORD, durably. It never overwrites, so neither a crash nor a second command can
 * lose a password. Without passwords, it only creates or checks the file.
 * @throws PgcmError `refused`
 */
export async function appendPasswords(path: string, passwords: readonly NewPassword[]): Promise<void> {
  try {
    await inFolder(dirname(resolve(path)), async (folder) => {
      await using file = await open(join(folder, basename(path)), APPEND, 0o600);
      const gap = await gapAfter(file);
      if (passwords.length === 0) return;
      await file.appendFile(gap + passwords.map(({ role, password }) => `${role}:${password}\n`).join(''));
      await file.sync();
      await syncFolder(folder);
    });
  } catch (error) {
    throw new PgcmError(
      'refused',
      `${path} cannot take the passwords, so none was set: ${describeError(error)}`,
    );
  }
}

/** The line end that the file lacks. @throws Error unless it is a private file of passwords */
async function gapAfter(file: FileHandle): Promise<string> {
  const found = await file.stat();
  if (!found.isFile()) throw new Error('it is no regular file');
  if (found.uid !== geteuid?.() || (found.mode & 0o077) !== 0)
    throw new Error('other users can access it. Choose a new file');
  const text = await file.readFile('utf8');
  if (!text.split('\n').every((line) => /^\s*(#|$)|:/.test(line)))
    throw new Error('it has other lines than ROLE:PASSWORD. Choose a new file');
  return /[^\n]$/.test(text) ? '\n' : '';
}
