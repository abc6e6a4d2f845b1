/**
 * With archive_mode on, a shutdown fills the rest of the WAL segment, and the standbys must receive all of it while
 * clients wait. So pgcm fills the segment before the pause, with messages. They are ordinary WAL, and change no data.
 */
import { z } from 'zod';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import type { Session } from '../client/connection.js';

/** A checkpoint creates the next segment if more than three quarters of the present one are used. */
const MOST = 0.8;

/** Each piece waits for the synchronous standby, so a client's commit never waits for more than one piece. */
const PIECE_BYTES = 512 * 1_024;

/** A piece that is smaller than this saves no time. */
const LEAST_PIECE_BYTES = 16 * 1_024;

/** The clients get room for the WAL of this time, because the pause has not begun. If they need more, all is in vain. */
const UNTIL_PAUSE: Milliseconds = 300;

/** After a checkpoint, clients write whole pages in bursts that a short sample misses. A small segment keeps a quarter. */
const leastRoom = (segmentBytes: number): number => Math.min(1_536 * 1_024, segmentBytes / 4);

/** How long to watch the clients before the first estimate of their WAL. */
const SAMPLE_TIME: Milliseconds = 20;

/** The headers of the WAL's pages add about a three-hundredth to a message. */
const WITH_HEADERS = 1.003;

const POSITION = `(pg_current_wal_insert_lsn() - '0/0')::float8 AS position`;

/** The consumer of a logical slot could receive the messages, but only those of its own database. */
const BEGINNING = `
  SELECT ${POSITION}, pg_size_bytes(current_setting('wal_segment_size'))::float8 AS size,
         set_config('synchronous_commit', 'on', false)
  WHERE NOT pg_is_in_recovery() AND current_setting('archive_mode') <> 'off'
    AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE database = current_database())`;

const beginning = z.object({ position: z.number(), size: z.number() }).optional();

export async function fillSegment(
  connection: Session,
  extent: 'most' | 'rest',
  signal: AbortSignal,
): Promise<void> {
  const first = beginning.parse((await connection.query(BEGINNING))[0]);
  if (first === undefined) return;
  const { size } = first;
  const began = monotonic();
  if (extent === 'rest') await sleep(SAMPLE_TIME, signal);
  let end: number | undefined;
  for (let written = 0; ;) {
    const position = Number((await connection.query(`SELECT ${POSITION}`))[0]?.['position']);
    const ofClients = position - first.position - written * WITH_HEADERS;
    const needed = Math.max(leastRoom(size), (ofClients * UNTIL_PAUSE) / (monotonic() - began));
    const room = extent === 'most' ? size * (1 - MOST) : needed;
    // Nobody can tell in which part of a segment such busy clients will stop.
    if (room > size / 2) return;
    // If the clients are about to reach the next segment, that is the one to fill.
    end ??= (Math.floor((position + (extent === 'rest' ? room / 2 : 0)) / size) + 1) * size;
    const piece = Math.min(PIECE_BYTES, Math.floor((end - room - position) / WITH_HEADERS));
    if (piece < LEAST_PIECE_BYTES) return;
    await connection.query(
      `SELECT pg_logical_emit_message(true, 'pgcm', repeat(repeat(' ', 1024), ${piece >> 10}))`,
    );
    written += (piece >> 10) << 10;
  }
}
