import { readGuarded } from '../../util/files/guarded-paths.js';
import { removeFile } from '../../util/files/folders.js';
import { packageFile } from '../../util/files/package-root.js';
import type { System } from '../system.js';

/** Debian's packages ask this program before they restart a service. A host has only one, so the site's own stays. */
export const POLICY_FILE = '/usr/sbin/policy-rc.d';

/** A stored format: the script of each release has this line. */
const OWN_MARK = '\n# Written by pgcm.';

const isOwn = async (system: System): Promise<boolean> =>
  (await system.read(POLICY_FILE))?.includes(OWN_MARK) === true;

/** Keeps an update of PgBouncer's package from restarting it. */
export async function installRestartPolicy(system: System): Promise<void> {
  if ((await system.exists(POLICY_FILE)) && !(await isOwn(system))) return;
  const script = (await readGuarded(packageFile('templates', 'policy-rc.d'))).toString();
  await system.write(POLICY_FILE, script, { owner: 'root:root', mode: 0o755 });
}

export async function removeRestartPolicy(system: System): Promise<void> {
  if (await isOwn(system)) await removeFile(POLICY_FILE);
}
