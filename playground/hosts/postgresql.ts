import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { installFromCondaForge, type CondaRequest } from '../conda-forge.js';
import { PlaygroundError } from '../errors.js';
import { runChecked } from '../exec.js';
import type { Hosts } from './hosts.js';

/** Gives hosts a second major version of PostgreSQL, in the place where Debian's package would be. */
export async function addPostgresql(
  hosts: Hosts,
  names: readonly string[],
  version: string,
  request: CondaRequest,
): Promise<void> {
  const prefix = await installFromCondaForge('postgresql', version, request);
  if (prefix === undefined) throw new PlaygroundError(`PostgreSQL ${version} needs micromamba in PATH`);
  const patient = { timeoutMs: 300_000, signal: request.signal };
  const [folder, target] = [
    mkdtempSync(join(tmpdir(), 'pgcm-postgresql-')),
    `/usr/lib/postgresql/${version}`,
  ];
  try {
    const file = join(folder, 'files.tar');
    await runChecked(
      'tar',
      ['--create', '--file', file, '--directory', prefix, 'bin', 'lib', 'share'],
      patient,
    );
    for (const name of names) {
      await hosts.copy(file, name, '/root/files.tar');
      await hosts.check(name, `mkdir ${target} && tar -xf files.tar -C ${target} && rm files.tar`, patient);
    }
  } finally {
    rmSync(folder, { recursive: true });
  }
}
