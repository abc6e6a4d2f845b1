import { existsSync } from 'node:fs';
import { enableCompileCache } from 'node:module';
import { join } from 'node:path';

/**
 * V8's compiled form of the program. It lies beside the program, so only those can change it who can change the program.
 * @param program the folder of main.js
 */
export const cacheFolder = (program: string): string => join(program, '..', 'compiled');

/**
 * Applies to the modules that are loaded afterwards, if the installation has made the folder (compile.ts). Node.js
 * ignores an entry that does not fit its source or this processor.
 */
export function useCompileCache(program: string): void {
  const directory = cacheFolder(program);
  if (!existsSync(directory)) return;
  // On another processor, Node.js makes a new subfolder. No other user may write to that.
  const own = process.umask(0o022);
  // With `portable`, all users share the same entries. `readOnly` would give each user another subfolder again.
  enableCompileCache({ directory, portable: true });
  process.umask(own);
}
