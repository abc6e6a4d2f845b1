import { basename, join, resolve } from 'node:path';
import type { HostProcess, OtherManager, ServerSite, Sign } from '../domain/cluster/other-manager.js';
import { shellWord } from '../util/text/shell-word.js';
import { platform } from '../util/this-platform.js';

/** The signs of the cluster managers that pgcm cannot work with. */

export const repmgrSigns: OtherManager = {
  name: 'repmgr',
  retire: 'run `systemctl disable --now repmgrd` on each node',
  async signs(site) {
    const signs: Sign[] = [];
    for (const process of site.processes('repmgrd')) {
      const file = valueOf(process, '-f', '--config-file');
      const config = file === undefined ? undefined : await site.read(resolve(process.folder, file));
      const data = /^\s*data_directory\s*=\s*'?([^'\n#]*[^'\s#])/m.exec(config ?? '')?.[1];
      if (data === undefined || (await site.isData(data)))
        signs.push({ seen: `repmgrd runs as process ${process.pid}`, remedy: 'stop that process' });
    }
    // With this table, the repmgrd of another host can promote a standby.
    for (const database of await site.databasesWith('repmgr.nodes')) {
      signs.push({
        seen: `the database ${database} has its table repmgr.nodes`,
        remedy: `run in that database: DROP EXTENSION IF EXISTS repmgr CASCADE; DROP SCHEMA IF EXISTS repmgr CASCADE`,
      });
    }
    return signs;
  },
};

export const autoFailoverSigns: OtherManager = {
  name: 'pg_auto_failover',
  retire:
    'run `systemctl disable --now pgautofailover` on each node, the standbys first. That stops PostgreSQL, so start it again without pg_autoctl',
  async signs(site) {
    const signs: Sign[] = [];
    for (const process of site.processes('pg_autoctl', 'pg_autoctl:')) {
      const data = valueOf(process, '-D', '--pgdata') ?? process.environment.get('PGDATA');
      if (process.isParent || (data !== undefined && (await site.isData(resolve(process.folder, data)))))
        signs.push({ seen: `pg_autoctl runs as process ${process.pid}`, remedy: 'stop that process' });
    }
    const config = join(
      await homeOfPostgres(site),
      '.config/pg_autoctl',
      site.dataDirectory,
      'pg_autoctl.cfg',
    );
    if ((await site.read(config)) !== undefined)
      signs.push({ seen: `its configuration is in ${config}`, remedy: `rm ${shellWord(config)}` });
    for (const file of site.settingFiles.filter((one) => basename(one) === 'postgresql-auto-failover.conf')) {
      signs.push({
        seen: `PostgreSQL reads its file ${file}`,
        remedy:
          'copy the settings that you need from that file into postgresql.conf, and delete the line that includes it',
      });
    }
    return signs;
  },
};

async function homeOfPostgres(site: ServerSite): Promise<string> {
  return (await site.run('getent', ['passwd', 'postgres']))?.split(':')[5] ?? platform.postgresHome;
}

/** The value of a flag on the command line of a process. */
function valueOf({ words }: HostProcess, short: string, long: string): string | undefined {
  const at = words.findIndex((word) => word === short || word === long);
  return at === -1
    ? words.find((word) => word.startsWith(`${long}=`))?.slice(long.length + 1)
    : words[at + 1];
}
