import { hostname } from 'node:os';
import { describeFinding } from '../domain/checks/finding.js';
import {
  versionProblems,
  type ProgramVersions,
  type VersionProblem,
  type VersionSeverity,
} from '../domain/checks/versions.js';
import { PgcmError } from '../domain/errors.js';
import { oneLine } from '../domain/one-line.js';
import type { Etcd } from '../adapters/etcd/client/client.js';
import { keys } from '../adapters/etcd/stores/keys.js';
import { fieldsOf } from '../adapters/etcd/stores/stored-record.js';
import { PREVIOUS_RELEASE, tooOld } from '../util/version.js';
import { etcdOfHost } from './etcd/binary.js';
import { programOf } from './programs/postmaster.js';
import type { System } from './system.js';
import { platform } from '../util/this-platform.js';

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
  const releaseOf = async (major: string): Promise<string> => {
    const release = await ask(programOf(major, 'postgres'), '--version');
    // A beta has no minor version, but its package may name another number.
    return release?.startsWith(`${major}.`) === true ? release : major;
  };
  return {
    postgres: postgres === undefined ? undefined : await releaseOf(postgres),
    pgbouncer: bouncer === true ? await ask(platform.pgbouncer, '--version') : undefined,
    etcd: etcd === true ? (await etcdOfHost(system))?.version : undefined,
    pgbackrest: postgres === undefined ? undefined : await ask('pgbackrest', 'version'),
  };
}

/**
 * Checks the programs that this host will use.
 * @param cluster whether the host begins a new cluster, or enters or restores one that exists
 * @returns a line for each version that is accepted, although it is bad or not tested
 * @throws PgcmError `refused` if the table of versions refuses one
 */
export async function requireVersions(
  system: Pick<System, 'run'>,
  programs: Programs,
  cluster: 'new' | 'existing' = 'new',
): Promise<string> {
  const problems = versionProblems(hostname(), await installedVersions(system, programs), platform);
  const refusing: readonly VersionSeverity[] =
    cluster === 'new' ? ['refused', 'refused in a new cluster'] : ['refused'];
  const refused = problems.filter(({ severity }) => refusing.includes(severity));
  if (refused.length > 0)
    throw new PgcmError('refused', refused.map(({ finding }) => describeFinding(finding)).join('. '));
  return problems.map(lineOf).join('');
}

/**
 * Looks at the daemons that run now, as far as this host's role in etcd may read their keys.
 * @throws PgcmError `refused` if one is older than the previous release
 */
export async function requireRecentDaemons(
  etcd: Pick<Etcd, 'getPrefix'>,
  signal: AbortSignal,
): Promise<void> {
  const old = new Set<string>();
  for (const prefix of [keys.nodes, keys.proxies]) {
    const { kvs } = await etcd.getPrefix(prefix, signal).catch(() => ({ kvs: [] }));
    for (const { key, value } of kvs) {
      const version = String(fieldsOf(value)?.['version']);
      const isOld =
        /^\d/.test(version) && version.localeCompare(PREVIOUS_RELEASE, 'en', { numeric: true }) < 0;
      if (isOld) old.add(oneLine(key.slice(prefix.length)));
    }
  }
  if (old.size > 0) throw tooOld([...old]);
}

function lineOf({ severity, finding }: VersionProblem): string {
  return `${severity === 'note' ? 'Note' : 'Warning'}: ${describeFinding({ ...finding, subject: '' })}.\n`;
}
