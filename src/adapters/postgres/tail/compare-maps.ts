import { hash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { slotOf } from '../../../domain/replication/entitlement.js';
import type { EntitledPrimary } from '../../../domain/server.js';
import type { Milliseconds } from '../../../domain/time.js';
import { until } from '../../../util/time/until.js';
import { untilCheckpoint } from '../data/rewind.js';
import type { ServerOptions } from '../options.js';
import { askMember, type PrimaryWal } from '../wal/primary-wal.js';
import { viewOf } from '../wal/wal-format.js';
import { LAYOUT, type CrashedData } from './crashed-data.js';
import { TailDoubt } from './doubt.js';
import { hasValidChecksum } from './page-checksum.js';
import { MAP_HEADER, pagesWithMissingBits } from './map-bits.js';
import { storedPages } from './pages.js';
import type { FileList } from './relation-files.js';

/**
 * Most releases of PostgreSQL can write a cleared bit of the visibility map before they flush its record. No WAL then
 * tells of it, so the maps are compared with the primary's. map-bits.ts says why a missing bit does harm.
 */

const PAGE_BYTES = LAYOUT['Database block size'];
const FLAGS_AT = 10;
const PD_ALL_VISIBLE = 4;
const ZEROS = Buffer.alloc(PAGE_BYTES);

/** Keeps a query below the limit for an argument, and its answer below that for an output. */
const BATCH = { digests: 1_000, contents: 250 } as const;

/** How long the primary's standbys get to flush its present WAL. */
const FLUSH_LIMIT: Milliseconds = 5_000;

interface MapPage {
  readonly path: string;
  readonly block: number;
  readonly bits: Buffer;
}

export const mapPageKey = (path: string, block: number): string => `${path} ${block}`;

/**
 * @param overwritten the `mapPageKey` of each page of which the replay has an image
 * @throws TailDoubt if the primary has a bit that this member may have had at the fork, and lacks now
 */
export async function requireMapBits(
  options: ServerOptions,
  data: CrashedData,
  {
    own,
    overwritten,
    wal,
  }: { readonly own: FileList; readonly overwritten: ReadonlySet<string>; readonly wal: PrimaryWal },
  primary: EntitledPrimary,
  signal: AbortSignal,
): Promise<void> {
  const pages = await Array.fromAsync(ownPages(data, own, overwritten));
  if (pages.length === 0) return;
  // Only then do the primary's files have every bit from before the fork.
  if (wal.checkpointTimeline !== wal.timeline) await untilCheckpoint(options, primary, signal);
  const ask = async (some: readonly MapPage[], size: number, expression: string): Promise<string[]> => {
    const answers: string[] = [];
    for (let at = 0; at < some.length; at += size) {
      const list = some.slice(at, at + size).map(({ path, block }, n) => `(${n},'${path}',${block})`);
      const { found } = await askMember(options, primary, z.object({ found: z.array(z.string()) }), signal, {
        found: `ARRAY(SELECT ${expression} FROM (VALUES ${list.join()}) AS page (n, path, block),
          coalesce(pg_read_binary_file(path, block::int8 * ${PAGE_BYTES} + ${MAP_HEADER}, ${PAGE_BYTES - MAP_HEADER}, true), '') AS bits
          ORDER BY n)`,
      });
      answers.push(...found);
    }
    return answers;
  };
  const digests = await ask(pages, BATCH.digests, `encode(sha256(bits), 'hex')`);
  const different = pages.filter(({ bits }, at) => hash('sha256', bits) !== digests[at]);
  const contents = await ask(different, BATCH.contents, `encode(bits, 'base64')`);
  for (const [at, { path, block, bits }] of different.entries()) {
    const table = path.replace(/_vm$/, '');
    const blocks = pagesWithMissingBits(block, bits, Buffer.from(contents[at] ?? '', 'base64'));
    // A heap page loses this flag only after its WAL. So without it, the primary's bit is outdated, or from after the fork.
    for await (const heap of storedPages(data, table, blocks, signal))
      if (heap.page.readUInt16LE(FLAGS_AT) & PD_ALL_VISIBLE)
        throw new TailDoubt(
          'map-bits',
          `${path} lacks a bit for block ${heap.block} that ${primary.name} has`,
        );
  }
  await requireReplicated(options, primary, signal);
}

/** The primary may lack a bit only because it has just cleared it too. A successor without that record would keep the bit. */
async function requireReplicated(
  options: ServerOptions,
  primary: EntitledPrimary,
  signal: AbortSignal,
): Promise<void> {
  const { position } = await askMember(
    options,
    primary,
    z.object({ position: z.string().regex(/^\w+\/\w+$/) }),
    signal,
    {
      position: 'pg_current_wal_insert_lsn()',
      // The commit of this transaction makes an idle primary flush its WAL.
      transaction: 'pg_current_xact_id()',
    },
  );
  const slots = primary.successors.map(slotOf).join();
  const isEverywhere = async (): Promise<boolean> => {
    const { flushed } = await askMember(options, primary, z.object({ flushed: z.boolean() }), signal, {
      flushed: `pg_current_wal_flush_lsn() >= '${position}' AND
        '{${slots}}'::name[] <@ ARRAY(SELECT slot_name FROM pg_replication_slots WHERE restart_lsn >= '${position}')`,
    });
    return flushed;
  };
  if (
    !(await until(isEverywhere, { what: 'waiting for the standbys', every: 50, limit: FLUSH_LIMIT }, signal))
  )
    throw new TailDoubt('map-bits', `a standby that may be promoted lacks the latest WAL of ${primary.name}`);
}

/** A page of zeros has had no bit at the last checkpoint, and the replay has an image of each page that got one since. */
async function* ownPages(
  { directory }: CrashedData,
  own: FileList,
  overwritten: ReadonlySet<string>,
): AsyncGenerator<MapPage> {
  for (const [folder, names] of Object.entries(own))
    for (const name of names.filter((one) => /^\d+_vm$/.test(one))) {
      const path = `${folder}/${name}`;
      const file = await readFile(join(directory, path));
      for (let block = 0; block * PAGE_BYTES < file.length; block += 1) {
        const page = Buffer.concat([file.subarray(block * PAGE_BYTES)], PAGE_BYTES);
        if (page.equals(ZEROS) || overwritten.has(mapPageKey(path, block))) continue;
        // PostgreSQL would clear all bits of a torn page.
        const bits = hasValidChecksum(viewOf(page), block) ? page : ZEROS;
        yield { path, block, bits: bits.subarray(MAP_HEADER) };
      }
    }
}
