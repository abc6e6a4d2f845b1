import { dirname, join } from 'node:path';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../../util/exec.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import type { RepositorySettings } from './pgbackrest-config.js';
import { uploads } from './uploads.js';

const TIMEOUT: Milliseconds = 45_000;

/**
 * Stores a small file at the top of the repository. pgBackRest 2.60 has no command for that: see "pgcm's files in the
 * repository" in docs/developers/architecture.md.
 */
export async function writeDirectly(
  settings: RepositorySettings,
  name: string,
  bytes: Buffer,
  member: string,
  signal: AbortSignal,
): Promise<void> {
  const path = join(settings['path'] ?? '/', name);
  const what = `${member} tried to write ${name} to the repository`;
  const failed = `pgcm on ${member} could not write to the repository`;
  const upload = uploads[settings['type'] ?? ''];
  if (upload !== undefined) {
    return runWithDeadline(what, TIMEOUT, signal, (on) =>
      upload(settings, path, bytes, on).catch((error: unknown) => {
        on.throwIfAborted();
        throw new PgcmError(
          'unavailable',
          `${failed}: ${describeError(error)}. Check the location and its keys`,
        );
      }),
    );
  }
  // In a process of its own, so that a mount that hangs blocks none of pgcm's threads.
  const script =
    'umask 027 && mkdir -p "$1" && cat >"$2.tmp" && sync "$2.tmp" && mv -fT "$2.tmp" "$2" && sync "$1"';
  const how = { what, timeout: TIMEOUT, signal, input: bytes };
  const { status, stderr } = await exec('sh', ['-c', script, 'sh', dirname(path), path], how);
  if (status === 0) return;
  const advice = 'The directory must exist on each member, and belong to the user postgres';
  throw new PgcmError('unavailable', `${failed}: ${stderr.trim()}. ${advice}`);
}
