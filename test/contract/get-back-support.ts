import { execFileSync, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import type { PostgresOptions } from '../../src/adapters/postgres/client/connection.js';
import { BINARIES } from './binaries.js';

type Place = Pick<PostgresOptions, 'socketDir' | 'port'>;

const environment = ({ socketDir, port }: Place, database: string): NodeJS.ProcessEnv => ({
  PGHOST: socketDir,
  PGPORT: String(port),
  PGUSER: 'postgres',
  PGDATABASE: database,
  PGCLIENTENCODING: 'UTF8',
});

/** Runs a script as an administrator would. @returns the rows, one a line */
export function psql(place: Place, database: string, input: string): string {
  const args = ['-XAtq', '-v', 'ON_ERROR_STOP=1'];
  const how = { input, env: environment(place, database), encoding: 'utf8' } as const;
  const { status, stdout, stderr } = spawnSync(join(BINARIES, 'psql'), args, how);
  if (status !== 0) throw new Error(stderr);
  return stdout.trim();
}

/** The definitions, privileges and rows of a database, in a form that two equal ones share. */
export function dumpOf(place: Place, database: string, ...args: readonly string[]): string {
  const env = environment(place, database);
  const text = execFileSync(join(BINARIES, 'pg_dump'), args, { env, encoding: 'utf8' });
  return text.replaceAll(/^\\(un)?restrict .*$/gm, '');
}

export const asScript = (statements: readonly string[]): string =>
  statements.map((sql) => `${sql};\n`).join('');
