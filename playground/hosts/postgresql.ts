import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installFromCondaForge, type CondaRequest } from '../conda-forge.js';
import { PlaygroundError } from '../errors.js';
import { runChecked } from '../exec.js';
import type { Hosts } from './hosts.js';
import { createCluster } from './installed.js';

const DATABASE_HOSTS = ['pg01', 'pg02', 'pg03'];

/** Creates the README's cluster with an older PostgreSQL than Debian's, so that it can be upgraded. */
export async function createOlderCluster(
  hosts: Hosts,
  version: string,
  request: CondaRequest,
): Promise<void> {
  const onAll = (command: string): Promise<unknown> =>
    Promise.all(DATABASE_HOSTS.map((name) => hosts.check(name, command)));
  await addPostgresql(hosts, version, request);
  // Unlike Debian's build, this one has its socket in /tmp by default.
  const added = `/usr/lib/postgresql/${version}`;
  await onAll(`echo "unix_socket_directories = '/var/run/postgresql'" >>${added}/share/postgresql.conf.sample &&
    cp --remove-destination $(dpkg-query --search '/usr/lib/postgresql/*/bin/psql' | cut -d ' ' -f 2) ${added}/bin`);
  await createCluster(hosts, request.log, `pgcm init --postgres-version ${version}`);
}

/** Puts conda-forge's build of that version beside Debian's, on the database hosts. */
export async function addPostgresql(hosts: Hosts, version: string, request: CondaRequest): Promise<void> {
  const target = `/usr/lib/postgresql/${version}`;
  await unpackPostgresql(
    hosts,
    DATABASE_HOSTS,
    `mkdir ${target} && tar -xf files.tar -C ${target}`,
    version,
    request,
  );
}

/** Runs a command on these hosts, while /root/files.tar has conda-forge's build of that version. */
export async function unpackPostgresql(
  hosts: Hosts,
  names: readonly string[],
  command: string,
  version: string,
  request: CondaRequest,
): Promise<void> {
  const prefix = await installFromCondaForge('postgresql', version, request);
  if (prefix === undefined) throw new PlaygroundError(`PostgreSQL ${version} needs micromamba in PATH`);
  const patient = { timeoutMs: 300_000, signal: request.signal };
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-postgresql-'));
  try {
    const file = join(folder, 'files.tar');
    await runChecked(
      'tar',
      ['--create', '--file', file, '--directory', prefix, 'bin', 'lib', 'share'],
      patient,
    );
    for (const name of names) {
      await hosts.copy(file, name, '/root/files.tar');
      await hosts.check(name, `${command} && rm files.tar`, patient);
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
}
