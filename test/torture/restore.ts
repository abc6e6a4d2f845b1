import { machineClock } from '../../bench/common/clock.js';
import { asPostgres } from '../../playground/cluster.js';
import { archiveFolder, backupHost, restoreCommand } from './archive.js';
import { limits } from './bad-settings.js';
import { describeLost, lost } from './ledger.js';
import { trySql } from './mistake-tools.js';
import { historyFileOf, neededFiles } from './needed-files.js';
import type { Site } from './site.js';
import { seconds } from './timeline.js';

const backup = '/var/lib/postgresql/backup';
/** The evidence of a failed run includes the logs in this folder. */
const log = '/var/log/postgresql/restore.log';
const catchUpMs = 60_000;
const restoreMs = 120_000;
const pollMs = 300;
const maxExamples = 8;

/** The backup contains no WAL, so a restore gets all WAL from the archive. */
export async function takeBaseBackup({ cluster }: Site): Promise<void> {
  const source = `host=${await cluster.primary()} user=replicator`;
  const options = ['--wal-method=none', '--checkpoint=fast', '--no-sync'];
  await cluster.output(backupHost, ...asPostgres('pg_basebackup', '-d', source, '-D', backup, ...options));
}

/** Restores the base backup from the archive, and looks for every acknowledged row. Returns the violations. */
export async function restoreViolations(site: Site, say: (what: string) => void): Promise<readonly string[]> {
  const primary = await site.primary();
  if (primary === undefined) return ['there was no primary at the time of the restore'];
  // These rows are in the WAL before the switch to a new file.
  const acknowledged = site.writers.acknowledged();
  say('waiting until the archive has caught up');
  const absent = await waitForArchive(site, primary);
  const gaps =
    absent.length === 0
      ? []
      : [
          `after ${seconds(catchUpMs)}, the archive still lacks ${absent.length} files that a restore needs: ${absent.slice(0, maxExamples).join(', ')}`,
        ];
  say(`restoring the base backup on ${backupHost}`);
  const failure = await restore(site);
  if (failure !== undefined) return [...gaps, failure];
  const missing = lost(acknowledged, await site.writers.rowsOn(backupHost));
  if (missing.length > 0) return [...gaps, describeLost(missing, 'in the restored backup')];
  say(`the restored backup has all ${acknowledged.length} acknowledged rows`);
  return gaps;
}

/** Completes the current WAL file, and waits until the archive has all that a restore needs. Returns what it lacks. */
async function waitForArchive(site: Site, primary: string): Promise<readonly string[]> {
  const { cluster } = site;
  const psql = (sql: string): Promise<string> => cluster.output(primary, ...asPostgres('psql', '-XAtc', sql));
  const label = await cluster.output(backupHost, 'cat', `${backup}/backup_label`);
  const first = /\(file ([0-9A-F]{24})\)/.exec(label)?.[1];
  if (first === undefined) throw new Error(`the backup_label of the base backup names no WAL file: ${label}`);
  const last = await psql('select pg_walfile_name(pg_switch_wal())');
  const history = await psql(`select pg_read_file('pg_wal/${historyFileOf(last)}', 0, 1000000, true)`);
  const fileBytes = Number(await psql('select bytes_per_wal_segment from pg_control_init()'));
  const needed = neededFiles(first, last, history, fileBytes);
  const end = machineClock() + catchUpMs;
  for (;;) {
    const stored = new Set((await cluster.output(backupHost, 'ls', `${archiveFolder}/wal`)).split('\n'));
    const absent = needed.filter((name) => !stored.has(name));
    if (absent.length === 0 || machineClock() > end) return absent;
    await site.wait(pollMs);
  }
}

/** Runs an archive recovery to its end. Returns what went wrong, if anything. */
async function restore(site: Site): Promise<string | undefined> {
  const { cluster } = site;
  // No recovery target is set, and none of pgcm's settings remains. The limits must be as high as on any primary.
  const settings = [
    restoreCommand,
    "listen_addresses = ''",
    ...limits.map(({ name, highest }) => `${name} = ${highest}`),
  ];
  // pgcm keeps standby.signal on a primary, too. With this file, the recovery would never end.
  const prepare = `cd ${backup}; rm -f postgresql.auto.conf standby.signal; touch recovery.signal pg_ident.conf
    echo 'local all all trust' >pg_hba.conf; printf '%s\\n' "$@" >postgresql.conf`;
  await cluster.output(
    backupHost,
    'install',
    '-d',
    '-o',
    'postgres',
    '/run/postgresql',
    '/var/log/postgresql',
  );
  await cluster.output(backupHost, ...asPostgres('sh', '-euc', prepare, 'sh', ...settings));
  const pgCtl = (...args: string[]): string[] =>
    asPostgres('sh', '-c', 'exec /usr/lib/postgresql/*/bin/pg_ctl "$@"', 'sh', '-D', backup, ...args);
  const end = machineClock() + restoreMs;
  // If the start fails, the loop below reports it.
  await cluster.playground.exec(backupHost, pgCtl('start', '-l', log), { timeoutMs: restoreMs });
  while ((await trySql(site, backupHost, 'select pg_is_in_recovery()')) !== 'f') {
    const isRunning = (await cluster.run(backupHost, ...pgCtl('status'))).status === 0;
    if (!isRunning || machineClock() > end) {
      const how = isRunning ? `did not end within ${seconds(restoreMs)}` : 'failed';
      return `the restore of the base backup ${how}. Its log ends with:\n${await cluster.output(backupHost, 'tail', '-n', '8', log)}`;
    }
    await site.wait(pollMs);
  }
  return undefined;
}
