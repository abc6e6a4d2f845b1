// The user's cache of downloaded and built programs. It has one folder for each version.
import { existsSync, mkdirSync, mkdtempSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';

export function cacheOf(program, architecture) {
  return join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'pgcm', program, architecture);
}

/** @returns {string[]} the versions. The last one made comes first */
export function versionsIn(cache) {
  return (existsSync(cache) ? readdirSync(cache) : [])
    .filter((name) => /^\d/.test(name))
    .sort((one, other) => statSync(join(cache, other)).mtimeMs - statSync(join(cache, one)).mtimeMs);
}

/**
 * Makes the folder of a version, unless it exists. It appears whole or not at all.
 * @param {(folder: string) => void} fill
 * @returns {string} its path
 */
export function keep(cache, version, fill) {
  const finished = join(cache, version);
  if (existsSync(finished)) return finished;
  mkdirSync(cache, { recursive: true });
  const folder = mkdtempSync(join(cache, 'unfinished-'));
  try {
    fill(folder);
    // Another checkout may have finished the same version in the meantime.
    if (!existsSync(finished)) renameSync(folder, finished);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
  return finished;
}
