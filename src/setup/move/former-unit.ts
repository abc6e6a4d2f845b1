import { dirname } from 'node:path';
import { pid as ownPid } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import type { FormerManager } from '../../domain/move/former-manager.js';
import { moveTree } from '../../util/files/folders.js';
import { removeFiles, systemdWord } from '../packaging/units.js';
import { COPY_ENDING } from '../takeover/copies.js';
import { inParent, worldReadable, type System } from '../system.js';
import { processesOf } from '../takeover/other-managers.js';
import { setAside, type MovingHost } from './moving-host.js';

/** Stops and starts the service of the former manager. The unit stays enabled, so the way back need not know whether it was. */

const UNITS = '/etc/systemd/system';

/** The name makes systemd read this drop-in after those of the site. */
export const blockOf = ({ unit }: MovingHost): string => `${UNITS}/${unit}.d/zz-pgcm.conf`;

const block = (host: MovingHost): string => `# Written by pgcm move-in. pgcm move-back removes this file.
[Unit]
Description=Not in use: pgcm runs PostgreSQL on this host. See: pgcm status
RefuseManualStart=yes
ConditionPathExists=!${systemdWord(blockOf(host)).slice(1, -1).replaceAll('\\\\', '\\')}

[Service]
# PostgreSQL outlives the last stop.
KillMode=process
ExecStop=
ExecStopPost=
RuntimeDirectoryPreserve=yes
`;

/** The manager must be paused. Afterwards, neither a reboot nor its usual command starts it. */
export async function stopFormer(system: System, manager: FormerManager, host: MovingHost): Promise<void> {
  const { unit, launch, name } = host;
  await system.write(blockOf(host), block(host), worldReadable);
  await system.run('systemctl', ['daemon-reload']);
  await system.run('systemctl', ['stop', unit]);
  const [left] = await processesOf(ownPid, manager.programs);
  if (left !== undefined) {
    const problem = `${manager.name} still runs on ${name} as process ${left.pid}, although ${unit} has stopped`;
    throw new PgcmError('refused', `${problem}. Terminate that process, and run this command again`);
  }
  if (await system.exists(launch.configFile)) {
    // A tool such as Ansible may have put the file back. Both versions are kept.
    if (await system.exists(setAside(launch))) await system.move(launch.configFile, setAside(launch));
    else await inParent(launch.configFile, (held) => moveTree(held, held + COPY_ENDING));
  }
  await system.run('sync', ['--', UNITS, dirname(blockOf(host)), dirname(launch.configFile)]);
}

export async function startFormer(system: System, host: MovingHost): Promise<void> {
  const { unit, launch } = host;
  if (!(await system.exists(launch.configFile)))
    await inParent(launch.configFile, (held) => moveTree(held + COPY_ENDING, held));
  await removeFiles(system, [blockOf(host)]);
  await system.run('sync', ['--', UNITS, dirname(launch.configFile)]);
  await system.run('systemctl', ['start', unit]);
}
