import { describeError, hasCode } from '../../../domain/errors.js';
import type { Trial } from '../../../domain/checks/rehearsal.js';
import type { Upstream } from '../../../domain/server.js';
import { exec } from '../../../util/exec.js';
import { hangUp, openSocket } from '../../../util/net/sockets.js';
import { REHEARSAL_NAME } from '../client/senders.js';
import { conninfoTo } from '../settings/conninfo.js';
import type { ServerOptions } from '../options.js';
import { programOf } from '../process/programs.js';
import { causeOfLogin } from './causes.js';

/** psql has no SQLSTATE for a failed login. */
const BUSY = /timeout expired|the database system is|administrator command|too many clients/;

const OF_ROLE =
  /is not permitted to log in|role ".*" does not exist|to start (walsender|WAL sender)|too many connections for role/;

/**
 * Opens a replication connection as the WAL receiver would: with libpq, and with the same password file and
 * certificates. It asks for no WAL.
 */
export async function tryReplication(
  options: ServerOptions,
  to: Upstream,
  signal: AbortSignal,
): Promise<Trial> {
  const conninfo = conninfoTo(options, to, { replication: 'true', application_name: REHEARSAL_NAME });
  const args = ['-XAtw', '-d', conninfo, '-c', 'IDENTIFY_SYSTEM'];
  const limits = { signal, timeout: options.local.timeout, what: 'psql' };
  try {
    // To psql, a firewall that drops packets looks like a slow server.
    hangUp(await openSocket(to.address, to.port, signal));
    const { status, stderr } = await exec(
      'env',
      ['LC_ALL=C', await programOf(options, 'psql'), ...args],
      limits,
    );
    if (status === 0) return { kind: 'passed' };
    const lines = stderr.replace(/psql: error: |connection to server at .*? failed: |FATAL: +/g, '').trim();
    const why = lines.replace(/\s*\n\s*/g, '; ');
    return {
      kind: BUSY.test(why) ? 'busy' : 'failed',
      why,
      cause: OF_ROLE.test(why) ? 'role' : causeOfLogin({ message: why }),
    };
  } catch (error) {
    signal.throwIfAborted();
    return { kind: hasCode(error, 'timed-out') ? 'busy' : 'failed', why: describeError(error) };
  }
}
