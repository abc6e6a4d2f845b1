import type { Milliseconds } from '../../../domain/time.js';
import { Stalled, whileAdvancing } from '../../../util/time/advancing.js';
import { until } from '../../../util/time/until.js';
import { withConnection, type Connection, type PostgresOptions } from '../client/connection.js';

/** A query can hold up the replay for any time. The restartpoint then uses an older checkpoint. */
const REPLAY_STALL: Milliseconds = 3_000;

/** The end of the primary's WAL, as far as this standby knows. A standby that lags on purpose does not wait. */
const KNOWN_END = `SELECT greatest(flushed_lsn, latest_end_lsn)::text AS position FROM pg_stat_wal_receiver
  WHERE current_setting('recovery_min_apply_delay') = '0'`;

/** See `Server.checkpoint`. A restartpoint can only use a checkpoint of the primary that the standby has replayed. */
export async function checkpoint(local: PostgresOptions, signal: AbortSignal): Promise<void> {
  await withConnection(local, Infinity, signal, async (connection, on) => {
    const [known] = await connection.within(local.timeout, on, () => connection.query(KNOWN_END));
    if (typeof known?.['position'] === 'string') await untilReplayed(connection, known['position'], on);
    await connection.within(local.timeout, on, () => connection.query('CHECKPOINT'));
  });
}

async function untilReplayed(connection: Connection, position: string, signal: AbortSignal): Promise<void> {
  const what = 'replaying the WAL';
  let left: number | undefined;
  const isReplayed = async (): Promise<boolean> => {
    const [row] = await connection.query('SELECT $1::pg_lsn - pg_last_wal_replay_lsn() AS left', [position]);
    left = Number(row?.['left'] ?? 0);
    return left <= 0;
  };
  await whileAdvancing({ what, gauge: () => left, stall: REPLAY_STALL }, signal, (on) =>
    until(isReplayed, { what, every: 50 }, on),
  ).catch((error: unknown) => {
    if (!(error instanceof Stalled)) throw error;
  });
}
