import { dirname } from 'node:path';
import { removeFile, removeIfEmpty } from '../../util/files/folders.js';
import { places } from '../places.js';
import { worldReadable, type System } from '../system.js';

/** Drop-ins that keep the units of PostgreSQL's packages away from a server that pgcm runs. */

export const HEADER = 'Written by pgcm, which runs PostgreSQL on this host. `pgcm leave` removes this file.';

export const dropInOf = (unit: string): string => `/etc/systemd/system/${unit}.d/10-pgcm.conf`;

/** Quotes a word for a unit file or for tmpfiles.d. */
export const systemdWord = (word: string): string => JSON.stringify(word).replaceAll('%', '%%');

export const DESCRIPTION =
  'Description=Not in use: pgcm starts and stops PostgreSQL on this host. See: pgcm status';

/** If a stop failed, an upgrade of the server package would fail too. A failed start would kill a server that this unit had started earlier. */
export const SERVER_DROP_IN = `# ${HEADER}
[Unit]
${DESCRIPTION}
RefuseManualStart=yes
ConditionPathExists=!${places.config}
`;

/** systemd sends a signal that does nothing, and gives up at once. The unit then counts as failed. */
const LET_GO = `[Service]
ExecStop=
PIDFile=
KillMode=process
KillSignal=SIGCONT
SendSIGHUP=no
SendSIGKILL=no
TimeoutStopSec=10ms
TimeoutStopFailureMode=terminate
`;

/**
 * Ends the package's unit, and leaves the server running. As long as the unit is active, an upgrade of the server package
 * stops the server.
 */
export async function release(system: System, unit: string): Promise<void> {
  const temporary = `/run/systemd/system/${unit}.d/zz-pgcm.conf`;
  if (await system.isActive(unit)) {
    await system.write(temporary, LET_GO, worldReadable);
    await system.run('systemctl', ['daemon-reload']);
    await system.run('systemctl', ['stop', unit]);
  }
  if ((await system.read(temporary)) === undefined) return;
  await system.succeeds('systemctl', ['reset-failed', unit]);
  await removeFiles(system, [temporary]);
}

/** Also removes folders for drop-ins that become empty. */
export async function removeFiles(system: System, files: readonly string[]): Promise<void> {
  for (const file of files) {
    await removeFile(file);
    if (dirname(file).endsWith('.service.d')) await removeIfEmpty(dirname(file));
  }
  await system.run('systemctl', ['daemon-reload']);
}
