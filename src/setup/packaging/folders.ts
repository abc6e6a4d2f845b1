import { realpath } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { Place } from '../certificates/cluster-secrets.js';
import { worldReadable, type System } from '../system.js';
import { systemdWord } from './units.js';

const TMPFILES = '/etc/tmpfiles.d/pgcm-postgresql.conf';
export const SANDBOX_DROP_IN = '/etc/systemd/system/pgcm-supervise.service.d/places.conf';

/** Does for a server that was taken over what Debian's service did: makes its folders exist, and lets it use them. */
export async function prepareFolders(system: System, place: Place): Promise<void> {
  const { folders = [] } = place;
  const missing: string[] = [];
  for (const folder of folders) {
    // Only /run is emptied at boot. An existing folder elsewhere keeps its owner and mode.
    const isThere = await realpath(folder).then(() => true, () => false); // oxfmt-ignore
    if (!isThere || /^(\/var)?\/run\//.test(folder)) missing.push(folder);
  }
  if (missing.length > 0) {
    const lines = missing.map((folder) => `d ${systemdWord(folder)} :2775 :postgres :postgres\n`);
    await system.write(
      TMPFILES,
      `# Written by pgcm: folders that PostgreSQL needs.\n${lines.join('')}`,
      worldReadable,
    );
    await system.run('systemd-tmpfiles', ['--create', TMPFILES]);
  }
  const settings = await sandboxOf(place);
  if (settings !== '') await system.write(SANDBOX_DROP_IN, settings, worldReadable);
}

export async function sandboxOf({ dataDirectory, configFile, folders = [] }: Place): Promise<string> {
  const used = [dataDirectory, ...(configFile === '' ? [] : [dirname(configFile)]), ...folders];
  return sandboxFor(await Promise.all(used.map((path) => realpath(path).catch(() => path))));
}

/** The unit of `pgcm supervise` hides the home folders, and makes /usr and most of /etc read-only. */
export function sandboxFor(paths: readonly string[]): string {
  const lines = [
    ...(paths.some((path) => /^\/(home|root|run\/user)\//.test(path)) ? ['ProtectHome=no'] : []),
    ...(paths.some((path) => /^\/(usr|etc(?!\/postgresql\/))\//.test(path)) ? ['ProtectSystem=no'] : []),
  ];
  return lines.length === 0
    ? ''
    : `# Written by pgcm, so that PostgreSQL can use its folders.\n[Service]\n${lines.join('\n')}\n`;
}
