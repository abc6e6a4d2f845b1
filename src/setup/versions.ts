import { hostname } from 'node:os';
import { describeFinding } from '../domain/checks/finding.js';
import { versionFindings, type ProgramVersions } from '../domain/checks/versions.js';
import { PgcmError } from '../domain/errors.js';
import type { System } from './system.js';

export interface Programs {
  readonly etcd?: boolean;
  readonly bouncer?: boolean;
  /** The major version, on a database host. */
  readonly postgres?: string | undefined;
}

/** Leaves out a program that is missing. Whether that matters is for the caller to say. */
export async function installedVersions(
  system: Pick<System, 'run'>,
  { etcd, bouncer, postgres }: Programs,
): Promise<ProgramVersions> {
  const ask = async (program: string, argument: string): Promise<string | undefined> =>
    /\d+\.\d+(\.\d+)?/.exec(await system.run(program, [argument]).catch(() => ''))?.[0];
  return {
    postgres,
    pgbouncer: bouncer === true ? await ask('/usr/sbin/pgbouncer', '--version') : undefined,
    etcd: etcd === true ? await ask('etcd', '--version') : undefined,
    pgbackrest: postgres === undefined ? undefined : await ask('pgbackrest', 'version'),
  };
}

/**
 * Checks the programs that this host will use.
 * @returns a line for each version that is not tested
 * @throws PgcmError `refused` if one is known to be bad
 */
export async function requireVersions(system: Pick<System, 'run'>, programs: Programs): Promise<string> {
  const found = versionFindings(hostname(), await installedVersions(system, programs));
  const bad = found.filter(({ kind }) => kind === 'bad-version');
  if (bad.length > 0) throw new PgcmError('refused', bad.map(describeFinding).join('. '));
  return found.map(({ text }) => `Note: ${text}.\n`).join('');
}
