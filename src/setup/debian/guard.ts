import type { Place } from '../certificates/cluster-secrets.js';
import type { GuardedServer } from '../packaging/packaged-server.js';
import {
  DESCRIPTION,
  dropInOf,
  HEADER,
  release,
  removeFiles,
  SERVER_DROP_IN,
  systemdWord,
} from '../packaging/units.js';
import { programOf } from '../programs/postmaster.js';
import { worldReadable, type System } from '../system.js';
import { debianClusterOf, type DebianCluster } from './cluster.js';

/** Keeps Debian's services and packages from stopping or removing a PostgreSQL that pgcm runs. */

const APT_FILE = '/etc/apt/apt.conf.d/02pgcm-autoremove';
/** The files that guardFromDebian writes. */
export function guardFiles(cluster: DebianCluster | undefined): readonly string[] {
  return [
    dropInOf('postgresql.service'),
    ...(cluster === undefined ? [] : [dropInOf(cluster.unit)]),
    APT_FILE,
  ];
}

/** A start stays possible, and does nothing. If it failed, an upgrade of the server package would fail too. */
const mainDropIn = ({ postgres, place }: GuardedServer): string => `# ${HEADER}
[Unit]
${DESCRIPTION}
# Otherwise a stop or a restart would report success, and do nothing.
RefuseManualStop=yes

[Service]
ExecReload=/usr/sbin/runuser -u postgres -- ${programOf(postgres, 'pg_ctl')} reload -D ${systemdWord(place.dataDirectory).replaceAll('$', '$$$$')}
`;

/** Debian protects only the versions of the servers that it knows. This also covers extensions. */
const aptSettings = (version: string): string => `// ${HEADER}
APT::NeverAutoRemove { "^postgresql.*-${version}(-.*)?$"; "^pgbouncer$"; "^etcd-server$"; };
`;

/** It is safe to repeat this. It restarts nothing. */
export async function guardFromDebian(system: System, server: GuardedServer): Promise<void> {
  await system.write(APT_FILE, aptSettings(server.postgres), worldReadable);
  // The mark outlasts pgcm, as the data does. It fails if PostgreSQL is not from a package, and is then not needed.
  await system.succeeds('apt-mark', ['manual', `postgresql-${server.postgres}`]);
  await system.write(dropInOf('postgresql.service'), mainDropIn(server), worldReadable);
  const cluster = debianClusterOf(server.place);
  // A joining host can have a server of its own under the same name. That one is not disabled.
  const isOwn =
    cluster !== undefined && /^[ \t]*disabled\b/m.test((await system.read(cluster.startFile)) ?? '');
  if (isOwn) await system.write(dropInOf(cluster.unit), SERVER_DROP_IN, worldReadable);
  await system.run('systemctl', ['daemon-reload']);
  if (isOwn) await release(system, cluster.unit);
}

export async function endGuard(system: System, { place }: GuardedServer): Promise<void> {
  await removeFiles(system, guardFiles(debianClusterOf(place)));
}

/** For a server that Debian's tools no longer know. */
export async function endClusterGuard(system: System, place: Pick<Place, 'configFile'>): Promise<void> {
  const cluster = debianClusterOf(place);
  if (cluster !== undefined) await removeFiles(system, [dropInOf(cluster.unit)]);
}
