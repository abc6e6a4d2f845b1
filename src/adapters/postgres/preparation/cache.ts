/**
 * Carries the primary's cache over to the target of a switchover. pg_prewarm would have to be installed in every
 * database, and pgcm leaves the users' databases alone. So the target reads the files, which fills the cache of its
 * operating system.
 */
import { open, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { MOST_PARTS, PAGES_PER_PART, type CachedRelation } from '../../../domain/cluster/preparation.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { inLanes } from '../../../util/tasks/lanes.js';
import type { Session } from '../client/connection.js';

/** The sizes in all standard builds of PostgreSQL. A larger relation continues in the files NODE.1, NODE.2 and so on. */
const PART_BYTES = PAGES_PER_PART * 8_192;
const PARTS_PER_FILE = 2 ** 30 / PART_BYTES;

const [DEFAULT_TABLESPACE, GLOBAL_TABLESPACE] = [1_663, 1_664];

/** Node.js has four threads for files, and the member needs some for its other work. */
const READS_AT_ONCE = 2;

/**
 * The site's event triggers do not fire for the function, and the rollback removes it again.
 * The busiest parts come first, because the time may not suffice for all. If
 * the cached pages are scattered, the limit keeps the target from reading far more than fits into its memory.
 * The first part of each catalog is left out: the target has just logged in to every database for its rehearsal.
 */
const LIST = `
  BEGIN READ WRITE;
  SET LOCAL session_replication_role = replica;
  CREATE FUNCTION pg_temp.buffers() RETURNS SETOF record AS '$libdir/pg_buffercache', 'pg_buffercache_pages' LANGUAGE C;
  SELECT tablespace::float8, database::float8, node::float8, array_agg(part ORDER BY part) AS parts FROM (
    SELECT tablespace::int8, database::int8, node::int8, (page / ${PAGES_PER_PART})::int AS part, sum(uses + 1) AS uses
    FROM pg_temp.buffers()
      AS (id int, node oid, tablespace oid, database oid, fork int2, page int8, is_dirty bool, uses int2, pins int)
    WHERE fork = 0 AND (node >= 16384 OR page >= ${PAGES_PER_PART}) GROUP BY 1, 2, 3, 4 ORDER BY 5 DESC
    LIMIT least(${MOST_PARTS}, 2 * pg_size_bytes(current_setting('shared_buffers')) / ${PART_BYTES})) AS busiest
  GROUP BY 1, 2, 3 ORDER BY avg(uses) DESC;
  ROLLBACK`;

const listed = z.array(
  z.object({ tablespace: z.number(), database: z.number(), node: z.number(), parts: z.array(z.number()) }),
);

/** On a primary: lists what is in shared_buffers. */
export async function listCache(connection: Session): Promise<readonly CachedRelation[]> {
  return listed.parse(await connection.query(LIST));
}

/** Reads these parts of the local files. A file that does not exist is left out, because its table may be gone. */
export async function loadCache(
  dataDirectory: string,
  cached: readonly CachedRelation[],
  signal: AbortSignal,
): Promise<void> {
  const version = (await readFile(join(dataDirectory, 'PG_VERSION'), 'utf8')).trim();
  // Nobody looks at the bytes, so all reads share one buffer.
  const buffer = Buffer.allocUnsafe(PART_BYTES);
  for (const relation of cached) {
    const path = join(await folderOf(dataDirectory, version, relation), String(relation.node));
    for (const number of new Set(relation.parts.map(fileOf))) {
      signal.throwIfAborted();
      const file = await ifExists(open(number === 0 ? path : `${path}.${number}`));
      if (file === undefined) continue;
      const parts = relation.parts.filter((part) => fileOf(part) === number);
      await inLanes(parts, READS_AT_ONCE, signal, async (part, on) => {
        on.throwIfAborted();
        await file.read(buffer, 0, PART_BYTES, (part % PARTS_PER_FILE) * PART_BYTES);
      }).finally(() => file.close());
    }
  }
}

function fileOf(part: number): number {
  return Math.floor(part / PARTS_PER_FILE);
}

async function folderOf(
  dataDirectory: string,
  version: string,
  { tablespace, database }: CachedRelation,
): Promise<string> {
  if (tablespace === GLOBAL_TABLESPACE) return join(dataDirectory, 'global');
  if (tablespace === DEFAULT_TABLESPACE) return join(dataDirectory, 'base', String(database));
  const link = join(dataDirectory, 'pg_tblspc', String(tablespace));
  const own = (await ifExists(readdir(link)))?.find((name) => name.startsWith(`PG_${version}_`));
  return join(link, own ?? '', String(database));
}
