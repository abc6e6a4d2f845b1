import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { asPostgres } from '../../playground/cluster.js';
import { archiveFolder, backupHost } from './archive.js';
import { configFile } from './mistake-tools.js';
import type { Site } from './site.js';

const longest = 4_000_000;
const logs = [
  '/var/log/node/*.log',
  '/var/log/postgresql/*.log',
  '/var/log/pacemaker/pacemaker.log',
  '/var/log/corosync/corosync.log',
];
const questions = [
  'select * from pg_file_settings where error is not null',
  "select name, setting, source, pending_restart from pg_settings where name ~ '^(max_|recovery_|primary_|restore_|synchronous_)' and (source <> 'default' or pending_restart)",
  'select * from pg_stat_archiver',
  'select pg_get_wal_replay_pause_state(), pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn() where pg_is_in_recovery()',
];

/** Saves the state of the cluster and the logs of all running hosts in `folder`, for debugging. */
export async function collectEvidence(site: Site, folder: string): Promise<void> {
  mkdirSync(folder, { recursive: true });
  for (const { name, power } of await site.hosts()) {
    if (power !== 'on') continue;
    const script = `for file in ${logs.join(' ')}; do
      [ ! -s "$file" ] || { echo "== $file"; tail -c ${longest} "$file"; }; done`;
    const { stdout } = await site.attempt(name, 'sh', '-c', script);
    writeFileSync(join(folder, `${name}.log`), stdout);
  }
  const state: string[] = [];
  for (const node of await site.nodes()) {
    const tell = async (...argv: string[]): Promise<void> => {
      const { stdout, stderr } = await site.attempt(node, ...argv);
      state.push(`== ${node}: ${argv.join(' ')}\n${stdout}${stderr}`);
    };
    await (site.cluster.playground.agent === undefined
      ? tell('pgcm', 'status', '--verbose')
      : tell('crm_mon', '-1', '-A', '-f', '-o'));
    await tell('sh', '-c', 'ETCDCTL_API=3 etcdctl get --prefix /');
    await tell('sh', '-c', '/usr/lib/postgresql/*/bin/pg_controldata /var/lib/postgresql/*/main');
    await tell('sh', '-c', 'cd /var/lib/postgresql/*/main/pg_wal && tail -n 50 *.history');
    await tell('sh', '-c', 'cat /var/lib/postgresql/*/main/postgresql.auto.conf; ls -laR /var/lib/pgcm; df');
    await tell('sh', '-c', 'tail -n +1 /var/lib/pgcm/*');
    await tell(...asPostgres('psql', '-Xx', '-c', 'select * from pg_stat_replication'));
    await tell(...asPostgres('psql', '-Xx', '-c', 'select * from pg_replication_slots'));
    await tell('sh', '-c', `grep '# torture: ' ${configFile}`);
    await tell(
      'sh',
      '-c',
      'ls /var/lib/postgresql/*/main/pg_wal /var/lib/postgresql/*/main/pg_wal/archive_status',
    );
    await tell(...asPostgres('psql', '-X', ...questions.flatMap((query) => ['-c', query])));
    await tell('ps', '-eo', 'pid,ppid,stat,etimes,args');
  }
  writeFileSync(join(folder, 'state.txt'), `${state.join('\n\n')}\n`);
  const listing = `cd ${archiveFolder} && ls -l wal && tail -n +1 wal/*.history log`;
  const archive = await site.attempt(backupHost, 'sh', '-c', listing);
  if (archive.stdout !== '') writeFileSync(join(folder, 'archive.txt'), archive.stdout);
  const records = site.writers.records.map((record) => JSON.stringify(record));
  writeFileSync(join(folder, 'clients.jsonl'), `${records.join('\n')}\n`);
}

/** Returns one line for each node whose PostgreSQL accepts no connections, with the last error in its log. */
export async function lastErrors(site: Site): Promise<readonly string[]> {
  // Refused logins and failed attempts to stream fill the log, but rarely are the cause.
  const noise = 'the database system is|could not connect to the primary';
  const script = `pg_isready -q || { echo "does not accept connections. Its last error:"
    grep -Ehv '${noise}' /var/log/postgresql/*.log | grep -E -A 1 'FATAL|PANIC' | tail -n 2; }`;
  const found = await Promise.all(
    (await site.nodes()).map(async (node) => {
      const { stdout } = await site.attempt(node, 'sh', '-c', script);
      return stdout === '' ? [] : [`PostgreSQL on ${node} ${stdout.trim().replaceAll('\n', ' ')}`];
    }),
  );
  return found.flat();
}
