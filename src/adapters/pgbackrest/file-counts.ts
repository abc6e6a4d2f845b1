import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import type { Amount } from '../../util/tasks/progress.js';
import { parseSize } from '../../util/text/sizes.js';

// pgBackRest's percentage counts only bytes, and it takes the large files first. So pgcm also counts the files.

/** What a backup or a restore is expected to copy. */
export interface Workload {
  readonly files: number;
  readonly bytes: number;
}

/** Few enough that other work on files need not queue behind them. */
const AT_ONCE = 16;

/** Such as `restore file /data/base/5/1259 (112KB, 42.17%)`, or `backup file ... (bundle 1/0, 8KB, 42.17%)`. */
const FILE_LINE = /[( ]([\d.]+[KMGT]?B), (\d+(?:\.\d+)?)%\)/;

/**
 * Reads the log of one run of pgBackRest, in pieces that may end anywhere.
 * @param workload undefined while it is still being counted
 */
export function fileLog(
  workload: () => Workload | undefined,
  onAmount: (amount: Amount) => void,
): (text: string) => void {
  let [rest, files, bytes] = ['', 0, 0];
  return (text) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop() ?? '';
    let share: number | undefined;
    for (const line of lines) {
      const [, size, percent] = FILE_LINE.exec(line) ?? [];
      if (size === undefined) continue;
      const unit = parseSize(size.replace(/^[\d.]+/, '1'));
      bytes += Number.parseFloat(size) * (unit.ok ? unit.value : 0);
      [files, share] = [files + 1, Number(percent) / 100];
    }
    if (share === undefined) return;
    const expected = workload();
    if (expected === undefined) {
      onAmount({ done: bytes, files: { done: files, total: files } });
      return;
    }
    // pgBackRest knows best what it copies, but its percentage has only two decimals.
    const total = share < 0.01 ? expected.bytes : bytes / share;
    onAmount({ done: bytes, total, files: { done: files, total: Math.max(files, expected.files) } });
  };
}

/**
 * Estimates what a backup of this data directory copies. Empty files cost it nothing, and what cannot be read is left out.
 * @param since the start of the full backup to which a differential one refers
 */
export async function changedFiles(data: string, since: number, signal: AbortSignal): Promise<Workload> {
  let [files, bytes] = [0, 0];
  async function visit(path: string): Promise<void> {
    const found = await stat(path).catch(() => undefined);
    if (found?.isDirectory() === true) {
      const names = await readdir(path).catch(() => []);
      // A tablespace may have other things beside PostgreSQL's own folder.
      const own = names.filter((name) => /^(\d|PG_\d)/.test(name));
      for (let at = 0; at < own.length && !signal.aborted; at += AT_ONCE)
        await Promise.all(own.slice(at, at + AT_ONCE).map((name) => visit(join(path, name))));
    } else if (found !== undefined && found.size > 0 && found.mtimeMs >= since)
      [files, bytes] = [files + 1, bytes + found.size];
  }
  for (const folder of ['base', 'global', 'pg_tblspc']) await visit(join(data, folder));
  return { files, bytes };
}
