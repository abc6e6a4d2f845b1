import { readdirSync, readFileSync } from 'node:fs';

/** Reads /proc and /sys, where an entry can vanish at any moment, or be closed to this user. It then counts as empty. */

export function kernelFile(path: string): string {
  try {
    return readFileSync(path, 'utf8');
  } catch {
    return '';
  }
}

export function kernelNames(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
  } catch {
    return [];
  }
}
