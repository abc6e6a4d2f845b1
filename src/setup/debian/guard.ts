import { dirname } from 'node:path';
import { removeFile, removeIfEmpty } from '../../util/files/folders.js';
import type { ClusterSecrets, Place } from '../certificates/cluster-secrets.js';
import { places } from '../places.js';
import { programOf } from '../programs/postmaster.js';
import { worldReadable, type System } from '../system.js';
import { debianClusterOf, type DebianCluster } from './cluster.js';

/** Keeps Debian's services and packages from stopping or removing a PostgreSQL that pgcm runs. */

type Server = Pick<ClusterSecrets, 'postgres' | 'place'>;

const APT_FILE = '/etc/apt/apt.conf.d/02pgcm-autoremove';
const HEADER = 'Written by pgcm, which runs PostgreSQL on this host. `pgcm leave` removes this file.';

const dropInOf = (unit: string): string => `/etc/systemd/system/${unit}.d/10-pgcm.conf`;

/** The files that guardFromDebian writes. */
export function guardFiles(cluster: DebianCluster | undefined): readonly string[] {
  return [
    dropInOf('postgresql.service'),
    ...(cluster === undefined ? [] : [dropInOf(cluster.unit)]),
    APT_FILE,
  ];
}

/** Quotes a word for a unit file or for tmpfiles.d. */
export const systemdWord = (word: string): string => JSON.stringify(word).replaceAll('%', '%%');

const DESCRIPTION = 'Description=Not in use: pgcm starts and stops PostgreSQL on this host. See: pgcm status';

/** A start stays possible, and does nothing. If it failed, an upgrade of the server package would fail too. */
const mainDropIn = ({ postgres, place }: Server): string => `# ${HEADER}
[Unit]
${DESCRIPTION}
# Otherwise a stop or a restart would report success, and do nothing.
RefuseManualStop=yes

[Service]
ExecReload=/usr/sbin/runuser -u postgres -- ${programOf(postgres, 'pg_ctl')} reload -D ${systemdWord(place.dataDirectory).replaceAll('$', '$$$$')}
`;

/** A stop stays possible, for the same reason. A failed start would kill a server that this unit had started earlier. */
const CLUSTER_DROP_IN = `# ${HEADER}
[Unit]
${DESCRIPTION}
RefuseManualStart=yes
ConditionPathExists=!${places.config}
`;

/** Debian protects only the versions of the servers that it knows. This also covers extensions. */
const aptSettings = (version: string): string => `// ${HEADER}
APT::NeverAutoRemove { "^postgresql.*-${version}(-.*)?$"; "^pgbouncer$"; "^etcd-server$"; };
`;

/** It is safe to repeat this. It restarts nothing. */
export async function guardFromDebian(system: System, server: Server): Promise<void> {
  await system.write(APT_FILE, aptSettings(server.postgres), worldReadable);
  // The mark outlasts pgcm, as the data does. It fails if PostgreSQL is not from a package, and is then not needed.
  await system.succeeds('apt-mark', ['manual', `postgresql-${server.postgres}`]);
  await system.write(dropInOf('postgresql.service'), mainDropIn(server), worldReadable);
  const cluster = debianClusterOf(server.place);
  // A joining host can have a server of its own under the same name. That one is not disabled.
  const isOwn =
    cluster !== undefined && /^[ \t]*disabled\b/m.test((await system.read(cluster.startFile)) ?? '');
  if (isOwn) await system.write(dropInOf(cluster.unit), CLUSTER_DROP_IN, worldReadable);
  await system.run('systemctl', ['daemon-reload']);
  if (isOwn) await release(system, cluster);
}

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
 * Ends Debian's unit, and leaves the server running. As long as the unit is active, an upgrade of the server package
 * stops the server.
 */
async function release(system: System, { unit }: DebianCluster): Promise<void> {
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

export async function endGuard(system: System, { place }: Pick<Server, 'place'>): Promise<void> {
  await removeFiles(system, guardFiles(debianClusterOf(place)));
}

/** For a server that Debian's tools no longer know. */
export async function endClusterGuard(system: System, place: Pick<Place, 'configFile'>): Promise<void> {
  const cluster = debianClusterOf(place);
  if (cluster !== undefined) await removeFiles(system, [dropInOf(cluster.unit)]);
}

/** Also removes folders for drop-ins that become empty. */
export async function removeFiles(system: System, files: readonly string[]): Promise<void> {
  for (const file of files) {
    await removeFile(file);
    if (dirname(file).endsWith('.service.d')) await removeIfEmpty(dirname(file));
  }
  await system.run('systemctl', ['daemon-reload']);
}
