import { existsSync, readFileSync } from 'node:fs';
import { dirname } from 'node:path';

/** The folder of the running Node.js. The playground's hosts use it too, unless they install the package. */
export const nodeFolder = dirname(dirname(process.execPath));

/** The environment for `npm run package` in tests and playgrounds, which must not contact the servers of a program's makers. */
export function packageEnvironment(): NodeJS.ProcessEnv {
  return { ...process.env, PGCM_NODE_MIRROR: 'off', PGCM_ETCD_MIRROR: 'off', PGCM_PGBOUNCER_MIRROR: 'off' };
}

/** The Debian packages that the running Node.js needs, and that a fresh host lacks. */
export function packagesForLocalNode(): readonly string[] {
  // Unit tests import this file on systems without /proc.
  const maps = existsSync('/proc/self/maps') ? readFileSync('/proc/self/maps', 'utf8') : '';
  return / (\/usr)?\/lib\/\S*libatomic\.so/.test(maps) ? ['libatomic1'] : [];
}
