import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Tools } from './tools.js';

/** What PostgreSQL keeps in a data directory, apart from its configuration. */
const OF_POSTGRES =
  /^(base|global|pg_[a-z_]+|pg_upgrade_output\.d|PG_VERSION|postmaster\.(pid|opts)|\w+\.signal|backup_(label|manifest).*|tablespace_map.*|current_logfiles|lost\+found|promote)$/;

/** Gives new data the member's configuration, and all else that the site keeps there, such as conf.d, keys and logs. */
export async function carryOver(tools: Tools, target: string, mode: 'copy' | 'link'): Promise<void> {
  const { data } = tools.folders;
  const names = (await readdir(data)).filter(
    (name) => !OF_POSTGRES.test(name) && (mode === 'link' || name !== 'log'),
  );
  const copy = async (some: readonly string[], ...flags: readonly string[]): Promise<void> => {
    const args = ['--archive', '--remove-destination', ...flags, '--target-directory', target];
    if (some.length > 0) await tools.check('cp', [...args, ...some.map((name) => join(data, name))]);
  };
  // Linux refuses a hard link to a file of another user, so only the logs, which can be large, are linked.
  await copy(names.filter((name) => name !== 'log'));
  await copy(
    names.filter((name) => name === 'log'),
    '--link',
  );
}
