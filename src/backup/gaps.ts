import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { readControlFile } from '../postgres/server/control-file.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { historyName, parseTimelineHistory, walFileName } from '../postgres/server/timeline-history.js';
import { beginOf, isComplete, SEGMENT_NAME } from '../postgres/server/wal-segment.js';
import type { PgBackRest } from './pgbackrest.js';

/**
 * A lost primary takes the segments with it that it had not archived yet. Its successor has received them too, and
 * archives them here.
 * @param timeline that of this primary
 * @returns the segments that were missing
 */
export async function fillGaps(
  options: ServerOptions,
  tool: PgBackRest,
  timeline: number,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { dataDirectory, binDir, local } = options;
  const { archive, backups } = await tool.inventory(signal);
  const [oldest] = backups;
  if (timeline === 1) return [];
  const wal = join(dataDirectory, 'pg_wal');
  const folders = archive && (await tool.list(archive.folder, signal));
  // The timeline can be older than the repository, and no restore works without its history.
  if (folders?.has(historyName(timeline)) !== true) await tool.push(join(wal, historyName(timeline)), signal);
  if (archive === undefined || folders === undefined || oldest === undefined) return [];
  const switches = parseTimelineHistory(
    await readFile(join(wal, historyName(timeline)), 'utf8'),
    timeline,
    wal,
  );
  const { segmentSize } = await readControlFile(dataDirectory, { binDir, timeout: local.timeout }, signal);
  const size = BigInt(segmentSize);
  // A replay reads each segment from the last timeline that has a part in it.
  const isNeeded = (name: string): boolean => {
    const begin = beginOf(name, segmentSize);
    const owner = switches.find(({ position }) => position >= begin + size);
    return (
      owner !== undefined && begin + size > oldest.end && walFileName(owner.timeline, begin, size) === name
    );
  };
  const listed = new Map<string, readonly string[]>();
  const missing: string[] = [];
  for (const name of (await readdir(wal)).filter((one) => SEGMENT_NAME.test(one) && isNeeded(one)).sort()) {
    const folder = name.slice(0, 16);
    const stored =
      listed.get(folder) ??
      (folders.has(folder) ? [...(await tool.list(`${archive.folder}/${folder}`, signal)).keys()] : []);
    listed.set(folder, stored);
    if (stored.some((one) => one.startsWith(`${name}-`))) continue;
    if (!(await isComplete(join(wal, name), beginOf(name, segmentSize)))) continue;
    await tool.push(join(wal, name), signal);
    missing.push(name);
  }
  return missing;
}
