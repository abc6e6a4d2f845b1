import { join, resolve } from 'node:path';
import type { HostProcess, OtherManager, ServerSite, Sign } from '../../domain/cluster/other-manager.js';
import { shellWord } from '../../util/text/shell-word.js';

const USUAL_PLACES = ['/etc/patroni', '/etc/patroni.yml', '/etc/patroni.yaml'];

const DATA_DIR = /^[^#\n]*?\bdata_dir["']?\s*:\s*(?:"([^"]*)"|'([^']*)'|([^\s,}]+))/m;

export const patroniSigns: OtherManager = {
  name: 'Patroni',
  retire:
    'run `patronictl pause --wait`, so that PostgreSQL keeps running, and then on each member `systemctl disable --now patroni`',
  async signs(site) {
    const signs: Sign[] = [];
    const configs = new Set<string>();
    for (const { file, data } of await configsAt(site, USUAL_PLACES))
      if (await site.isData(data)) configs.add(file);
    for (const process of site.processes('patroni', 'patroni.py')) {
      if (await mayManage(site, process))
        signs.push({ seen: `it runs as process ${process.pid}`, remedy: 'stop that process' });
    }
    for (const file of configs) {
      const remedy = `mv ${shellWord(file)} ${shellWord(`${file}.retired`)}`;
      signs.push({ seen: `${file} names this data directory`, remedy });
    }
    const state = join(site.dataDirectory, 'patroni.dynamic.json');
    if ((await site.read(state)) !== undefined)
      signs.push({ seen: `it has written ${state}`, remedy: `rm ${shellWord(state)}` });
    return signs;
  },
};

/** A Patroni is harmless only if it is known to manage another data directory. */
async function mayManage(site: ServerSite, { words, environment, folder }: HostProcess): Promise<boolean> {
  const given = environment.get('PATRONI_POSTGRESQL_DATA_DIR');
  const configs = await configsAt(site, [resolve(folder, words.at(-1) ?? '')]);
  const named = given === undefined ? configs.map(({ data }) => data) : [given];
  for (const data of named) if (await site.isData(resolve(folder, data))) return true;
  return named.length === 0;
}

/** The configuration files that name a data directory. Patroni accepts a file, or a folder of files. */
async function configsAt(
  site: ServerSite,
  places: readonly string[],
): Promise<readonly { readonly file: string; readonly data: string }[]> {
  const found: { file: string; data: string }[] = [];
  for (const place of places) {
    for (const file of [place, ...(await site.list(place)).filter((one) => /\.ya?ml$/.test(one))]) {
      const line = DATA_DIR.exec((await site.read(file)) ?? '');
      const data = line?.[1] ?? line?.[2] ?? line?.[3];
      if (data !== undefined) found.push({ file, data });
    }
  }
  return found;
}
