import { z } from 'zod';
import type { Backup } from '../../domain/backup/backup.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import { timelineOf } from '../postgres/wal/wal-segment.js';

/** A backup, with the place in the WAL from which it is consistent. */
export interface Stored extends Backup {
  readonly timeline: number;
  readonly end: bigint;
}

/** What the repository has of the database that it serves now. */
export interface Inventory {
  /** Undefined if no cluster uses the repository yet. */
  readonly database: { readonly system: string; readonly version: string } | undefined;
  /** The oldest comes first. */
  readonly backups: readonly Stored[];
  /** The folder with the WAL, and the name of its last segment. */
  readonly archive: { readonly folder: string; readonly last: string } | undefined;
}

export interface Contents extends Inventory {
  /** `begin` is the position at which a replay begins. */
  readonly backups: readonly (Stored & { readonly begin: bigint })[];
  /** All folders with WAL of this database, the oldest first. The way back from an upgrade adds one. */
  readonly archives: readonly string[];
  /** With those from before a major upgrade. */
  readonly allBackups: readonly Backup[];
}

/** Reads the output of `pgbackrest info`, which has the status 0 even if the repository has failed. */
export function contentsIn(stdout: string, errorFor: (failure: string) => Error): Contents {
  // With a wrong passphrase, pgBackRest quotes the garbage that it has decrypted, and does not escape it.
  const json = stdout.replaceAll(/\p{Cc}/gu, ' ');
  // The system identifier has more digits than a number can hold.
  const [info] = infoSchema.parse(JSON.parse(json.replace(/("system-id":)(\d+)/g, '$1"$2"')));
  const failure = info.repo.find(({ status }) => status.code === 99)?.status.message;
  if (failure !== undefined) throw errorFor(failure);
  const database = info.db.at(-1);
  const ids = info.db
    .filter((one) => one['system-id'] === database?.['system-id'] && one.version === database.version)
    .map(({ id }) => id);
  const { id, max } = info.archive.findLast((one) => ids.includes(one.database.id) && one.max) ?? {};
  // A differential backup has the unchanged files of its full one, with whose label its own begins.
  const bad = info.backup.filter(({ error }) => error === true);
  const all = info.backup.map((one) => ({
    ...one,
    error: bad.some(({ label }) => one.label.startsWith(label)),
  }));
  return {
    database: database && { system: database['system-id'], version: database.version },
    archive: id === undefined || !max ? undefined : { folder: `archive/pgcm/${id}`, last: max.slice(0, 24) },
    archives: ids.map((one) => `archive/pgcm/${database?.version ?? ''}-${one}`),
    backups: all.filter((one) => ids.includes(one.database.id)).map(backupIn),
    allBackups: all.map(backupIn),
  };
}

const database = z.object({ id: z.number() });

const infoSchema = z.tuple([
  z.object({
    repo: z.array(z.object({ status: z.object({ code: z.number(), message: z.string() }) })),
    db: z.array(z.object({ id: z.number(), 'system-id': z.string(), version: z.string() })),
    archive: z.array(z.object({ database, id: z.string(), max: z.string().nullable() })),
    backup: z.array(
      z.object({
        database,
        label: z.string().regex(/^[\w-]+$/),
        type: z.string(),
        error: z.boolean().nullish(),
        timestamp: z.object({ start: z.number(), stop: z.number() }),
        info: z.object({ size: z.number(), repository: z.object({ delta: z.number() }) }),
        archive: z.object({ stop: z.string() }),
        lsn: z.object({ start: z.string(), stop: z.string() }),
      }),
    ),
  }),
]);

function backupIn(found: z.output<typeof infoSchema>[0]['backup'][number]): Contents['backups'][number] {
  const { label, type, timestamp, info, archive, lsn } = found;
  const time = (seconds: number): string => new Date(seconds * 1_000).toISOString();
  return {
    label,
    isFull: type === 'full',
    startedAt: time(timestamp.start),
    endedAt: time(timestamp.stop + 1),
    size: info.size,
    storedSize: info.repository.delta,
    ...(found.error === true && { hasBadPages: true }),
    timeline: timelineOf(archive.stop),
    begin: parsePosition(lsn.start) ?? 0n,
    end: parsePosition(lsn.stop) ?? 0n,
  };
}
