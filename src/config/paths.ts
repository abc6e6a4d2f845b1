import { realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { declaration, optionNames } from './options.js';
import type { CommandName } from './options/commands.js';

/**
 * Gives each path in `values` one spelling: absolute, and without a trailing slash. pgcm compares these paths, stores
 * them, and passes them to programs that run in another folder.
 */
export function settlePaths(values: Record<string, unknown>, command: CommandName | undefined): void {
  // These two commands print paths for use elsewhere.
  if (command === undefined || command === 'cluster-config') return;
  for (const name of optionNames) {
    if (!declaration(name).kind.label.startsWith('PATH') || name === 'config-file') continue;
    // In place of the folder of a socket, an option may name a host.
    const isPath = (text: string): boolean =>
      name.endsWith('-socket-dir') ? /^\.|\//.test(text) : text !== '';
    const settled = (text: string): string => (isPath(text) ? absolute(text) : text);
    const value = values[name] as string | readonly string[];
    values[name] = typeof value === 'string' ? settled(value) : value.map(settled);
  }
}

function absolute(path: string): string {
  // After a symbolic link, `..` does not undo the name before it.
  if (/[^./]\/+\.\.(\/|$)/.test(path)) return realPlace(path);
  try {
    return resolve(path);
  } catch {
    // The working directory has been deleted.
    return path;
  }
}

/** Whether two paths lead to the same file, or will do so once the file exists. */
export function isSameFile(one: string, other: string): boolean {
  return one === other || realPlace(one) === realPlace(other);
}

function realPlace(path: string): string {
  try {
    return realpathSync.native(path);
  } catch {
    return dirname(path) === path ? path : join(realPlace(dirname(path)), basename(path));
  }
}
