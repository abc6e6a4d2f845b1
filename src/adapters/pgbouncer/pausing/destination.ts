import type { Address } from '../../../domain/address.js';
import type { Bouncer, BouncerDatabase } from '../../../domain/routing/bouncer.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { formatDuration } from '../../../domain/spans.js';
import type { ActivePause } from './active-pauses.js';

const CHECK_INTERVAL: Milliseconds = 10;

/** The names of the PgBouncer databases that point to the primary. The set is empty if the primary is unknown. */
export function leadingTo(
  primary: Address | undefined,
  databases: readonly BouncerDatabase[],
): ReadonlySet<string> {
  // `host` is undefined if PgBouncer reaches the database through a unix socket.
  const leads = ({ host }: BouncerDatabase): boolean => host !== undefined && host === primary;
  return new Set(databases.filter(leads).map(({ name }) => name));
}

export interface Destination {
  readonly bouncers: readonly Bouncer[];
  readonly target: Address;
  /**
   * The current pause of the clients. Undefined if no pause was requested through the failover API. `pause.ledBefore`
   * lists the databases that pointed to the old primary.
   */
  readonly pause: ActivePause | undefined;
  /** The time limit for each SHOW DATABASES. */
  readonly commandTimeout: Limit;
}

/**
 * Waits until every PgBouncer points to `target`, the address of the new primary.
 * @throws PgcmError with the code `refused` (a PgBouncer still points elsewhere after `timeout`) or `aborted`
 */
export async function waitUntilLeadingTo(
  destination: Destination,
  timeout: Milliseconds,
  signal: AbortSignal,
): Promise<void> {
  const deadline = monotonic() + timeout;
  for (;;) {
    // Keep waiting after an error: PgBouncer may just be restarting.
    const obstacle = await findObstacle(destination, signal).catch(describeError);
    if (obstacle === undefined) return;
    if (monotonic() >= deadline) throw refusal(destination, timeout, obstacle);
    if ((await sleep(CHECK_INTERVAL, signal)) === 'aborted')
      throw new PgcmError('aborted', `pgcm was interrupted while waiting to send RESUME: ${obstacle}`);
  }
}

async function findObstacle(
  { bouncers, target, pause, commandTimeout }: Destination,
  signal: AbortSignal,
): Promise<string | undefined> {
  for (const bouncer of bouncers) {
    const what = `SHOW DATABASES on ${bouncer.name}`;
    const databases = await runWithDeadline(what, commandTimeout, signal, (on) => bouncer.databases(on));
    const mismatch = findMismatch(databases, target, pause?.ledBefore.get(bouncer));
    if (mismatch !== undefined) return `${bouncer.name} ${mismatch}`;
  }
  return undefined;
}

/**
 * Returns undefined if PgBouncer has loaded a configuration that points to the new primary. Otherwise, returns a
 * description of the problem.
 *
 * RELOAD applies the whole file at once. So if one database has switched from the old primary to the new one, the new
 * configuration is loaded. Do not wait for all databases: some may have a hard-coded host, which never changes.
 */
function findMismatch(
  databases: readonly BouncerDatabase[],
  target: Address,
  ledBefore: ReadonlySet<string> = new Set(),
): string | undefined {
  // `databases` is empty if pgbouncer.ini has only a `*` entry and no client has connected yet. In that case there are
  // no clients to redirect.
  if (databases.length === 0) return undefined;
  const moving = databases.filter(({ name }) => ledBefore.has(name));
  const candidates = moving.length > 0 ? moving : databases;
  if (candidates.some(({ host }) => host === target)) return undefined;
  const [still] = moving;
  if (still === undefined) return `has no database that points to ${target}`;
  return `still sends clients of the database ${still.name} to ${still.host ?? 'a unix socket'}`;
}

function refusal({ target, pause }: Destination, timeout: Milliseconds, obstacle: string): PgcmError {
  const left = (pause?.endsAt ?? monotonic()) - monotonic();
  const end = Number.isFinite(left)
    ? `for at most ${formatDuration(Math.max(0, Math.round(left)))}`
    : 'until PgBouncer receives RESUME';
  return new PgcmError(
    'refused',
    `PgBouncer does not point to ${target} after ${formatDuration(timeout)} (resume-timeout): ${obstacle}; ` +
      `clients wait ${end}. Check whether pgcm proxy runs on this host, and read the log of pgcm proxy`,
  );
}
