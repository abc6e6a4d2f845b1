import { barrierAround } from '../../../domain/replication/synchronous-names.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { withConnection } from '../client/connection.js';
import type { ServerOptions } from '../options.js';

/** The delay between the promotion and the first checkpoint. It gives clients time to connect to the new primary. */
const CHECKPOINT_DELAY: Milliseconds = 500;

/** After a handover, the other members get this long to show that they need no repair. */
const FOLLOW_TIME: Milliseconds = 4_000;

/** The longest time that `firstCheckpoint` waits for pgcm to unblock commits on the new primary. */
const BARRIER_LIMIT: Milliseconds = 10_000;
const BARRIER_POLL_INTERVAL: Milliseconds = 50;

/** This commit returns when the checkpointer has loaded the empty setting. */
const UNTIL_RELEASED = `SELECT set_config('synchronous_commit', 'on', true), pg_logical_emit_message(true, 'pgcm', 'released')`;

/**
 * Finds the slots whose standby does not stream the WAL of this timeline. A walsender that serves an older timeline
 * stops at the end of that timeline, where this server's own replay has ended.
 */
const NOT_FOLLOWING = `
  SELECT slot_name FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT EXISTS (
    SELECT FROM pg_stat_get_wal_senders() WHERE pid = active_pid AND sent_lsn > pg_last_wal_replay_lsn())`;

/**
 * Forces the first checkpoint after a promotion. pg_rewind needs it before it can use the new primary as its source.
 * A forced checkpoint slows the clients down. So after a handover, it is left out if all members follow the new
 * timeline. PostgreSQL then finishes its own checkpoint at the usual pace.
 *
 * A new primary starts with a barrier: a value of synchronous_standby_names that no standby can satisfy, so all commits
 * wait (see synchronous-names.ts). pgcm removes the barrier once the promotion is confirmed in etcd. Commits continue
 * only after the checkpointer process has reloaded the setting. During a CHECKPOINT, the checkpointer is slow to
 * reload. So this function first waits for the removal of the barrier, and then starts the checkpoint.
 */
export async function firstCheckpoint(
  { local }: ServerOptions,
  wasHandedOver: boolean,
  signal: AbortSignal,
): Promise<void> {
  if ((await sleep(wasHandedOver ? FOLLOW_TIME : CHECKPOINT_DELAY, signal)) === 'aborted') return;
  await withConnection(local, Infinity, signal, async (connection, on) => {
    if (wasHandedOver && (await connection.query(NOT_FOLLOWING)).length === 0) return;
    const end = monotonic() + BARRIER_LIMIT;
    const barrier = barrierAround([]);
    for (;;) {
      const [row] = await connection.query('SHOW synchronous_standby_names');
      const names = row?.['synchronous_standby_names'];
      if (names === '') await connection.query(UNTIL_RELEASED);
      if (names !== barrier || monotonic() > end) break;
      if ((await sleep(BARRIER_POLL_INTERVAL, on)) === 'aborted') return;
    }
    await connection.query('CHECKPOINT');
  });
}
