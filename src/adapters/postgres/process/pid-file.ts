import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import { removeFile } from '../../../util/files/folders.js';
import type { ServerOptions } from '../options.js';
import { findPostmaster } from './processes.js';
import { ifExists } from '../../../util/files/if-exists.js';

/**
 * Removes the postmaster.pid that a crash has left. A running server must keep the file: it is the lock against a second one.
 * @throws PgcmError `conflict` if somebody has just started PostgreSQL, for example with pg_ctl restart
 */
export async function removeStalePidFile({ member, dataDirectory }: ServerOptions): Promise<void> {
  const file = join(dataDirectory, 'postmaster.pid');
  // A file that cannot be read is not that of a server of this user.
  const content = await ifExists(readFile(file)).catch(() => Buffer.alloc(0));
  if (content === undefined) return;
  const postmaster = await findPostmaster(dataDirectory, () => Promise.resolve(content));
  if (postmaster === undefined) return removeFile(file);
  throw new PgcmError(
    'conflict',
    `pgcm did not start PostgreSQL of ${member}, because somebody else has just done so (process ${postmaster.pid}). See: pgcm status`,
  );
}
