import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { roughly, type HostSize } from '../../../domain/operations/sizing.js';
import { usableMemory } from '../../../util/memory.js';
import { roundedSize } from '../../../domain/sizes.js';
import { diskOf } from '../disk/room.js';

/** What this host offers to a PostgreSQL in this folder, which need not exist yet. */
export async function hostSize(dataDirectory: string): Promise<HostSize> {
  return {
    memory: roughly(await usableMemory()),
    processors: availableParallelism(),
    walDisk: roughly((await diskOf(join(dataDirectory, 'pg_wal'))).size),
  };
}

export function describeSize({ memory, processors, walDisk }: HostSize): string {
  const cores = processors === 1 ? '1 processor' : `${processors} processors`;
  return `${roundedSize(memory)} of memory, ${cores} and a WAL disk of ${roundedSize(walDisk)}`;
}
