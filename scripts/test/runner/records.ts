// How long each test file takes, and when it last passed. This is in git, so that a new clone knows whose turn it is.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

export const recordsFile = 'scripts/test/records.json';

export interface LastPass {
  readonly seconds: number;
  /** As in `toISOString`. */
  readonly at?: string | undefined;
  /** A hash of the test and of the code of its subject. */
  readonly subject?: string | undefined;
}

export type Records = Readonly<Record<string, LastPass>>;

export function readRecords(root: string): Records {
  return JSON.parse(readFileSync(join(root, recordsFile), 'utf8')) as Records;
}

/** One line for each file, so that git can merge the records of two machines. */
export function writeRecords(root: string, records: Records): void {
  const lines = Object.entries(records).map(
    ([id, pass]) => `  ${JSON.stringify(id)}: ${JSON.stringify(pass)}`,
  );
  writeFileSync(join(root, recordsFile), `{\n${lines.join(',\n')}\n}\n`);
}

export function later(a: LastPass | undefined, b: LastPass | undefined): LastPass | undefined {
  return (b?.at ?? '') > (a?.at ?? '') ? b : a;
}
