import { hostname } from 'node:os';
import { PgcmError } from '../domain/errors.js';
import type { System } from './system.js';

interface Need {
  readonly name: string;
  readonly command: readonly [program: string, argument: string];
  /** MAJOR.MINOR. */
  readonly oldest: string;
  readonly why: string;
}

const ETCD: Need = {
  name: 'etcd',
  command: ['etcd', '--version'],
  oldest: '3.4',
  why: 'cannot add a member without risking its majority',
};

const BOUNCER: Need = {
  name: 'PgBouncer',
  command: ['/usr/sbin/pgbouncer', '--version'],
  oldest: '1.17',
  why: 'cannot spread readers over several standbys',
};

/** pgBackRest refuses a major version of PostgreSQL that it does not know. */
const BACKREST_FOR: Readonly<Record<string, string>> = { 16: '2.46', 17: '2.52', 18: '2.55' };

function backrest(postgres: string): Need {
  const known = BACKREST_FOR[Math.min(Number(postgres), 18)];
  const why = `cannot back up PostgreSQL ${postgres}${known === undefined ? ' as pgcm needs it' : ''}`;
  return { name: 'pgBackRest', command: ['pgbackrest', 'version'], oldest: known ?? '2.41', why };
}

/** Makes versions comparable: 3.5 becomes 3005. */
export function numberOf(version: string): number {
  const [major = 0, minor = 0] = version.split('.').map(Number);
  return major * 1_000 + minor;
}

export interface Programs {
  readonly etcd?: boolean;
  readonly bouncer?: boolean;
  /** The major version, on a database host. */
  readonly postgres?: string;
}

/**
 * Checks the programs that this host will use. Whether a missing one matters is for the caller to say.
 * @throws PgcmError `refused`
 */
export async function requireVersions(
  system: Pick<System, 'run'>,
  { etcd, bouncer, postgres }: Programs,
): Promise<void> {
  const needs = [
    etcd === true && ETCD,
    bouncer === true && BOUNCER,
    postgres !== undefined && backrest(postgres),
  ];
  const problems: string[] = [];
  for (const {
    name,
    command: [program, argument],
    oldest,
    why,
  } of needs.filter((need) => need !== false)) {
    const found = /\d+\.\d+(\.\d+)?/.exec(await system.run(program, [argument]).catch(() => ''))?.[0];
    if (found === undefined || numberOf(found) >= numberOf(oldest)) continue;
    const orElse = name === 'pgBackRest' ? ', or remove it if pgcm is to make no backups' : '';
    problems.push(
      `${hostname()} has ${name} ${found}, which ${why}. Install ${name} ${oldest} or later${orElse}`,
    );
  }
  if (problems.length > 0) throw new PgcmError('refused', problems.join('. '));
}
