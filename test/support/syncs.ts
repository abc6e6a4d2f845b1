import { readlinkSync } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { basename } from 'node:path';
import type { TestContext } from 'node:test';

/** Lists the files and folders that this process syncs from now on. */
export async function recordSyncs(t: TestContext): Promise<readonly string[]> {
  const sample = await open('/');
  await sample.close();
  const prototype = Object.getPrototypeOf(sample) as Record<'sync' | 'datasync', () => Promise<void>>;
  const synced: string[] = [];
  for (const name of ['sync', 'datasync'] as const) {
    const real = prototype[name];
    t.mock.method(prototype, name, function (this: FileHandle) {
      synced.push(basename(readlinkSync(`/proc/self/fd/${this.fd}`)));
      return real.call(this);
    });
  }
  return synced;
}
