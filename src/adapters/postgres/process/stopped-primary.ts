import { z } from 'zod';
import type { Log } from '../../../domain/log.js';
import { parsePosition } from '../../../domain/replication/wal-position.js';
import type { StoppedPrimary } from '../../../domain/server.js';
import type { ArchiveKeeper } from '../archive/archive-keeper.js';
import { readControl } from '../data/control-file.js';
import { forLongWork } from '../data/patience.js';
import { untilBoot } from '../data/state-files.js';
import type { ServerOptions } from '../options.js';
import { askMember } from '../wal/primary-wal.js';
import { historyName } from '../wal/timeline-history.js';
import { startAsPrimary } from './start.js';

/** A promotion that was not confirmed leaves the history file of its timeline. */
const receivedOn = (timeline: number): string => `
  CASE WHEN pg_is_in_recovery() AND NOT EXISTS (
    SELECT FROM pg_ls_dir('pg_wal', false, false) file
    WHERE file ~ '^[0-9A-F]{8}.history$' AND file COLLATE "C" > '${historyName(timeline)}')
  THEN GREATEST(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) END`;

export function shutdownNote({
  stateDirectory,
}: Pick<ServerOptions, 'stateDirectory'>): StoppedPrimary['note'] {
  const file = untilBoot(stateDirectory, 'shutdown');
  return {
    async read() {
      const [, timeline, position] = /^(\d+) (\d+)$/.exec((await file.read()) ?? '') ?? [];
      return position === undefined ? undefined : { timeline: Number(timeline), position: BigInt(position) };
    },
    write: (checkpoint) => file.write(checkpoint && `${checkpoint.timeline} ${checkpoint.position}`),
  };
}

/** The local PostgreSQL in a restart in place. */
export function stoppedPrimary(
  options: ServerOptions,
  archive: Pick<ArchiveKeeper, 'during'>,
  log: Log,
): StoppedPrimary {
  const patient = forLongWork(options);
  return {
    note: shutdownNote(options),
    async lastCheckpoint(signal) {
      const { timeline, checkpoint } = await readControl(patient, signal);
      return { timeline, position: checkpoint };
    },
    async cleanShutdown(signal) {
      const { state, timeline, checkpoint } = await readControl(patient, signal);
      return state === 'shut down' ? { timeline, position: checkpoint } : undefined;
    },
    async receivedBy(standby, timeline, signal) {
      const answer = z.object({ received: z.string().nullable() });
      const { received } = await askMember(options, standby, answer, signal, {
        received: receivedOn(timeline),
      });
      return parsePosition(received ?? '');
    },
    start: (signal) => archive.during(() => startAsPrimary(patient, log, signal)),
  };
}
