import type { Values } from '../../../domain/operations/spec.js';
import type { Milliseconds } from '../../../domain/time.js';

/**
 * On a standby, wal_receiver_timeout concerns only pgcm's replication. On a primary, it concerns only subscriptions,
 * whose publisher may be silent for long while it decodes a transaction. So pgcm caps it only on a standby.
 */
export const RECEIVER_TIMEOUT = 'wal_receiver_timeout';

/** With at most this timeout, PostgreSQL notices a frozen standby or a frozen primary within seconds. */
export const MAX_WAL_TIMEOUT: Milliseconds = 5_000;

/** This spelling tells pgcm's value from the administrator's. Other releases of pgcm write the same. */
export const WAL_TIMEOUT_CAP = `${MAX_WAL_TIMEOUT}ms`;

/** `pgcm import` sets this odd value on the primary. */
export const IMPORT_WAL_TIMEOUT = '120001';

/** Holds the administrator's value from ALTER SYSTEM while the cap stands in its place. */
export const DISPLACED_TIMEOUT = 'pgcm.displaced_wal_receiver_timeout';

const UNITS: Readonly<Record<string, number>> = { ms: 1, s: 1_000 };

/** Whether a value, as a file or pg_settings has it, is below `limit`. 0 means "no timeout". */
export function isBelow(limit: Milliseconds, value: string): boolean {
  const [, number, unit = 'ms'] = /^\s*([\d.]+)\s*(ms|s)?\s*$/.exec(value) ?? [];
  const span = Number(number) * (UNITS[unit] ?? 1);
  return span > 0 && span < limit;
}

/** The value that the administrator has set with ALTER SYSTEM. @param written the settings in postgresql.auto.conf */
export function chosenTimeout(written: Values): string | undefined {
  const value = written[RECEIVER_TIMEOUT];
  if (value === WAL_TIMEOUT_CAP) return written[DISPLACED_TIMEOUT];
  return value === IMPORT_WAL_TIMEOUT ? undefined : value;
}

/** The changes to postgresql.auto.conf for a standby, in an order in which an interruption loses nothing. */
export function withCap(written: Values): Partial<Values> {
  const chosen = chosenTimeout(written);
  return {
    ...(chosen === written[DISPLACED_TIMEOUT] ? {} : { [DISPLACED_TIMEOUT]: chosen }),
    [RECEIVER_TIMEOUT]: WAL_TIMEOUT_CAP,
  };
}

/** The changes that undo `withCap`. */
export function withoutCap(written: Values): Partial<Values> {
  return {
    ...(written[RECEIVER_TIMEOUT] === WAL_TIMEOUT_CAP ? { [RECEIVER_TIMEOUT]: chosenTimeout(written) } : {}),
    ...(DISPLACED_TIMEOUT in written ? { [DISPLACED_TIMEOUT]: undefined } : {}),
  };
}

/** Takes out the cap that earlier releases wrote into the postgresql.conf of a new cluster, unless it was changed. */
export function withoutInitialCap(text: string): string {
  return text.replace(
    /^(#.* [Mm]embers notice within seconds .*\nwal_sender_timeout = .*\n)wal_receiver_timeout = 5s\n/m,
    '$1',
  );
}
