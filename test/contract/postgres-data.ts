import { execFileSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { BINARIES } from './binaries.js';
import { serverFolder, serverIdentity } from './server-process.js';

interface Template {
  /** More arguments for initdb. */
  readonly initdb?: readonly string[];
  /** Statements to run in the database `postgres`. Each must fit on one line. */
  readonly sql?: readonly string[];
}

/**
 * Returns a function that creates a data directory with `trust` authentication. Only its first call runs initdb,
 * because copying is ten times faster. As a side effect, all the copies have the same system identifier.
 */
export function dataTemplate({ initdb = [], sql = [] }: Template = {}): (data: string) => void {
  const make = (): string => {
    const folder = serverFolder('template');
    process.once('exit', () => folder.remove());
    const data = join(folder.path, 'data');
    const options = ['-U', 'postgres', '-A', 'trust', '--no-sync', '--no-instructions'];
    runProgram('initdb', ['-D', data, ...options, '-E', 'UTF8', '--locale=C', ...initdb]);
    if (sql.length > 0)
      runProgram('postgres', ['--single', '-F', '-D', data, 'postgres'], `${sql.join('\n')}\n`);
    return data;
  };
  let template: string | undefined;
  return (data) => copyData((template ??= make()), data);
}

/** PostgreSQL checks the owner and the permissions of its data directory, and cpSync would not keep them. */
export function copyData(from: string, to: string): void {
  execFileSync('cp', ['-a', from, to]);
}

/** Runs one of PostgreSQL's programs as the user of the server. */
export function runProgram(name: string, args: readonly string[], input?: string): void {
  execFileSync(postgresProgram(name), args, {
    ...serverIdentity(),
    cwd: '/',
    ...(input !== undefined && { input }),
    stdio: ['pipe', 'ignore', 'pipe'],
  });
}

export function postgresProgram(name: string): string {
  const path = join(BINARIES, name);
  return existsSync(path) ? path : name;
}
