// How long each test file takes, and when it last passed. Each release commits this once, so that a new clone knows
// whose turn it is. Between releases, results stay in the journal of each checkout.
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { PlaygroundError } from '../../../playground/errors.js';

export const recordsFile = 'scripts/test/records.json';

export interface LastPass {
  readonly seconds: number;
  /** As in `toISOString`. */
  readonly at?: string | undefined;
  /** A hash of the test and of the code of its subject. */
  readonly subject?: string | undefined;
}

export type Records = Readonly<Record<string, LastPass>>;

interface RecordsOfRelease {
  /** The version in package.json when the file was written. */
  readonly release: string;
  readonly passes: Records;
}

function read(root: string): RecordsOfRelease {
  return JSON.parse(readFileSync(join(root, recordsFile), 'utf8')) as RecordsOfRelease;
}

export function readRecords(root: string): Records {
  return read(root).passes;
}

/** @throws PlaygroundError if the version in package.json has its records already */
export function writeRecords(root: string, records: Records): void {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
  if (read(root).release === version) {
    throw new PlaygroundError(
      `${recordsFile} already has the results for ${version}. Record once for each release, after you have raised the version in package.json`,
    );
  }
  const lines = Object.entries(records).map(
    ([id, pass]) => `  ${JSON.stringify(id)}: ${JSON.stringify(pass)}`,
  );
  writeFileSync(join(root, recordsFile), `{"release": "${version}", "passes": {\n${lines.join(',\n')}\n}}\n`);
}

export function later(a: LastPass | undefined, b: LastPass | undefined): LastPass | undefined {
  return (b?.at ?? '') > (a?.at ?? '') ? b : a;
}
