import { readdir, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describeError, PgcmError } from '../domain/errors.js';
import type { Target } from '../domain/restore-target.js';
import { makeFolder } from '../postgres/server/files.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { findPostmaster, KILL_LIMIT, killProcesses } from '../postgres/server/processes.js';
import type { Settings } from '../postgres/server/settings.js';
import { exec } from '../util/exec.js';
import { ifExists } from '../util/if-exists.js';
import type { PgBackRest, Stored } from './pgbackrest.js';
import { recover, type OnProgress } from './recover.js';
import { findRoute } from './route.js';
import { SeparateServer } from './separate-server.js';

/** Restores into a folder of their own, which leave the cluster and the archive alone. */

export interface Copy {
  readonly options: ServerOptions;
  readonly tool: PgBackRest;
  readonly folder: string;
  readonly target: Target;
  readonly settings?: Settings;
  readonly onProgress: OnProgress;
}

/** While this file exists, nobody has used the data in the folder. So another attempt may delete it. */
const UNFINISHED = 'pgcm-restore-unfinished';

/** @throws PgcmError `refused` unless a copy can be restored into this folder */
export async function requireUsable(folder: string, member: string): Promise<void> {
  const refusal = (why: string): PgcmError => new PgcmError('refused', `${folder} on ${member} ${why}`);
  const entries = await ifExists(readdir(folder)).catch((error: unknown) => {
    throw refusal(
      `cannot be used: ${describeError(error)}. Choose a folder that PostgreSQL's user can reach, such as one in /var/tmp`,
    );
  });
  if ((entries ?? []).every((name) => name === 'lost+found') || entries?.includes(UNFINISHED) === true)
    return;
  const postmaster = await findPostmaster(join(folder, 'data')).catch(() => undefined);
  throw refusal(
    `${postmaster === undefined ? 'is not empty' : 'has a running server'}. Choose a new or empty folder`,
  );
}

/** @returns the running server */
export async function startCopy(
  { folder, target, ...more }: Copy,
  signal: AbortSignal,
): Promise<{ readonly server: SeparateServer; readonly backup: Stored }> {
  const server = new SeparateServer(more.options, join(folder, 'data'), folder);
  await requireUsable(folder, more.options.member);
  const route = await findRoute(more.tool, target, signal);
  try {
    await makeFolder(folder);
    await writeFile(join(folder, UNFINISHED), '');
  } catch (error) {
    const why = `${describeError(error)}. Choose a folder in which PostgreSQL's user may write`;
    throw new PgcmError('refused', `cannot restore into ${folder} on ${more.options.member}: ${why}`);
  }
  const tablespaces = join(folder, 'tablespaces');
  const places = async (): Promise<readonly string[]> => {
    await rm(tablespaces, { recursive: true, force: true });
    return [`--tablespace-map-all=${tablespaces}`];
  };
  const keep = { tablespaces: [], wal: undefined };
  const backup = await recover({ ...more, route, server, places, keep, as: 'copy' }, signal);
  await rm(join(folder, UNFINISHED));
  return { server, backup };
}

export async function removeCopy(folder: string): Promise<void> {
  if ((await ifExists(readdir(folder))) === undefined) return;
  await killProcesses(join(folder, 'data'), KILL_LIMIT, new AbortController().signal);
  await rm(folder, { recursive: true, force: true });
}

/**
 * Restores the newest backup with all WAL, and reads every table and B-tree index.
 * @returns the label of the backup
 */
export async function verify(copy: Omit<Copy, 'target' | 'settings'>, signal: AbortSignal): Promise<string> {
  const { folder, options, onProgress } = copy;
  await removeCopy(folder);
  try {
    const { server, backup } = await startCopy(
      { ...copy, target: { kind: 'end' }, settings: { fsync: 'off' } },
      signal,
    );
    const { socketDir, port, user } = server.local;
    const address = ['--host', socketDir, '--port', String(port), '--username', user, '--no-password'];
    const onError = (text: string): void => {
      const percent = [...text.matchAll(/pages \((\d+)%\)/g)].at(-1)?.[1];
      onProgress('checking the data', Number(percent ?? 0));
    };
    // The settings of a database, such as a statement_timeout, must not fail the check.
    const environment = ['LC_ALL=C', 'PGOPTIONS=-c statement_timeout=0 -c default_transaction_read_only=off'];
    const args = [
      ...environment,
      await server.program('pg_amcheck'),
      ...address,
      '--all',
      '--install-missing',
      '--progress',
    ];
    const how = { signal, timeout: Infinity, onError, maxOutput: 16_384, keepsEnd: true, what: 'pg_amcheck' };
    const { status, stdout, stderr } = await exec('env', args, how);
    if (status === 0) return backup.label;
    const found = (stdout.trim() || stderr.replace(/^.*relations \(.*$/gm, '').trim()).replace(/\s+/g, ' ');
    throw new PgcmError(
      'unavailable',
      `pg_amcheck on ${options.member} rejects the data from the backup ${backup.label}: ${found.slice(0, 600)}`,
    );
  } finally {
    await removeCopy(folder);
  }
}
