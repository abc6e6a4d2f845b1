import { asPostgres } from '../../playground/cluster.js';
import { shareFolder } from '../../playground/shared-folder.js';
import type { Cluster } from '../acceptance/cluster.js';
import type { PlannedMistake } from './mistake-schedule.js';
import { trySql, type Mistake } from './mistake-tools.js';
import type { Site } from './site.js';

/** Where all hosts see the archive. inside/archive.sh has this path, too. */
export const archiveFolder = '/mnt/archive';
/** The test looks after the archive from this host, because no fault hits it. */
export const backupHost = 'client01';
const script = 'sh /opt/pgcm/test/torture/inside/archive.sh';
export const restoreCommand = `restore_command = '${script} get %f %p'`;
export const archiveSettings = [
  'archive_mode = on',
  `archive_command = '${script} put %f %p'`,
  restoreCommand,
];

/** Call this before the clients start, because it reboots their host. The nodes see the archive after their next boot. */
export async function createArchive(cluster: Cluster): Promise<void> {
  const { playground } = cluster;
  await shareFolder(playground, archiveFolder);
  await playground.kill(backupHost);
  await playground.start(backupHost);
  await cluster.output(backupHost, ...asPostgres('mkdir', `${archiveFolder}/wal`, `${archiveFolder}/drafts`));
}

/** Makes the archive slow, or makes it fail. Then fills some WAL files, so that the primary has a backlog. */
export async function disturbArchive(site: Site, { kind, draws }: PlannedMistake): Promise<Mistake> {
  const [put = 0, get = 0, backlog = 0] = draws;
  const [putSeconds, getSeconds] = [(1 + 3 * put).toFixed(1), (0.1 + 0.9 * get).toFixed(1)];
  const isSlow = kind === 'slow archive';
  const inArchive = (command: string): Promise<string> =>
    site.cluster.output(backupHost, 'sh', '-euc', `cd ${archiveFolder}; ${command}`);
  await inArchive(isSlow ? `echo ${putSeconds} >slow-put; echo ${getSeconds} >slow-get` : 'touch failing');
  const files = 2 + Math.floor(5 * backlog);
  const primary = await site.primary();
  const fill = `SELECT pg_logical_emit_message(false, 'torture', ''), pg_switch_wal() FROM generate_series(1, ${files})`;
  const isFilled = primary !== undefined && (await trySql(site, primary, fill)) !== undefined;
  const trouble = isSlow
    ? `archive_command takes ${putSeconds} s, and restore_command ${getSeconds} s`
    : 'archive_command and restore_command fail';
  return {
    description: isFilled ? `${trouble}; ${primary} has filled ${files} WAL files` : trouble,
    end: async () => {
      await inArchive(isSlow ? 'rm slow-put slow-get' : 'rm failing');
      return `the archive is no longer ${isSlow ? 'slow' : 'failing'}`;
    },
  };
}
