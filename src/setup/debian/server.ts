import type { GuardedServer, HostChange, PackagedServer } from '../packaging/packaged-server.js';
import { debianClusterOf } from './cluster.js';
import { endGuard, guardFiles, guardFromDebian } from './guard.js';
import { registerWithDebian } from './register.js';
import { installRestartPolicy } from './restart-policy.js';

export const debianServer: PackagedServer = {
  guard: guardFromDebian,
  changes: (_, server) => Promise.resolve(changes(server)),
  endGuard,
  register: registerWithDebian,
  guardBouncer: installRestartPolicy,
};

function changes(server: GuardedServer): readonly HostChange[] {
  const cluster = debianClusterOf(server.place);
  const tools: HostChange = [
    "Debian's tools",
    'make systemctl refuse to stop or restart postgresql. `systemctl reload postgresql` still works, but pg_ctlcluster does not',
    ...(cluster === undefined
      ? []
      : [`take the running server out of ${cluster.unit}, so that a package upgrade does not stop it`]),
    `mark postgresql-${server.postgres} as manually installed, so that apt autoremove keeps it`,
    ...guardFiles(cluster).map((file) => `create ${file}`),
  ];
  return cluster === undefined
    ? [tools]
    : [
        [cluster.startFile, 'set "disabled", so that only pgcm starts PostgreSQL'],
        [
          `${cluster.folder}/conf.d`,
          'let the group postgres read this directory, so that new hosts get its files',
        ],
        tools,
      ];
}
