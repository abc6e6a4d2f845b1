import type { OtherManager, ServerSite, Sign } from '../../domain/cluster/other-manager.js';
import { shellWord } from '../../util/text/shell-word.js';

/** A stopped Pacemaker starts again with this configuration. */
const STORED_CIB = '/var/lib/pacemaker/cib/cib.xml';

export const pacemakerSigns: OtherManager = {
  name: 'Pacemaker',
  retire:
    'set the cluster property maintenance-mode=true, so that PostgreSQL keeps running, and remove its resource',
  async signs(site) {
    const isRemote = site.processes('pacemaker-remoted').length > 0;
    const isRunning = isRemote || site.processes('pacemakerd').length > 0;
    // A remote node stores no configuration.
    const cib = (await (isRemote ? site.run('cibadmin', ['--query']) : site.read(STORED_CIB))) ?? '';
    const signs: Sign[] = [];
    for (const [, tag = '', body = ''] of cib.matchAll(
      /<primitive\b([^>]*?)(?:\/>|>([^]*?)<\/primitive>)/g,
    )) {
      if (!(await runsServer(site, tag, body))) continue;
      const id = attribute(tag, 'id') ?? '';
      const remove = `crm_resource --delete --resource ${shellWord(id)} --resource-type primitive`;
      signs.push(
        !isRunning
          ? {
              seen: `it is stopped, but ${STORED_CIB} has the resource ${id}`,
              remedy: `if Pacemaker is gone for good on all nodes: mv ${STORED_CIB} ${STORED_CIB}.retired`,
            }
          : { seen: `it has the resource ${id}`, remedy: remove },
      );
    }
    return signs;
  },
};

function attribute(tag: string, name: string): string | undefined {
  return new RegExp(`\\s${name}="([^"]*)"`).exec(tag)?.[1];
}

/** A resource for PostgreSQL is harmless only if it is known to run another server. */
async function runsServer(site: ServerSite, tag: string, body: string): Promise<boolean> {
  const type = (attribute(tag, 'type') ?? '').replace(/\.service$/, '');
  if (!/^(pgsql|postgres)/i.test(type)) return false;
  if (type.startsWith('postgresql@')) return site.unit === undefined || site.unit === `${type}.service`;
  const folders = [...body.matchAll(/<nvpair\b[^>]*>/g)]
    .filter(([pair]) => /^(pgdata|datadir)$/.test(attribute(pair, 'name') ?? ''))
    .map(([pair]) => attribute(pair, 'value') ?? '');
  // For some agents, pgdata is the folder of the configuration.
  const hasSettings = (folder: string): boolean =>
    site.settingFiles.includes(`${folder.replace(/\/$/, '')}/postgresql.conf`);
  for (const folder of folders) if (hasSettings(folder) || (await site.isData(folder))) return true;
  return folders.length === 0;
}
