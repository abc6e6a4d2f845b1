import type { StatsFs } from 'node:fs';

type Inodes = Pick<StatsFs, 'files' | 'ffree'>;

/** PostgreSQL and its tools create some files at once, such as the forks and indexes of a table. */
const FEWEST = 16;

/** Whether creating files fails with "No space left", however many bytes are free. Btrfs has no limit, and reports 0 inodes. */
export const lacksInodes = ({ files, ffree }: Inodes): boolean => files > 0 && ffree < FEWEST;
