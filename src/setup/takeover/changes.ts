import { ENFORCED_SETTINGS } from '../../adapters/postgres/settings/settings.js';
import { packagedServer } from '../packaging/local.js';
import type { HostChange } from '../packaging/packaged-server.js';
import { extraEndpoints, pooledEndpoint } from '../programs/endpoints.js';
import { places, ports } from '../places.js';
import type { System } from '../system.js';
import { certificateFile, whyNotKept } from './certificate.js';
import { COPY_ENDING } from './copies.js';
import type { Existing } from './inspect.js';
import type { Examined } from './obstacles.js';
import { INCLUDE_LINE, ownRules } from './own-lines.js';
import { OVERRIDDEN } from './own-settings.js';

/** Lists every change that the takeover makes. @param first the changes that the caller makes before it */
export async function describeChanges(
  system: System,
  given: Examined,
  hasOwnEtcd: boolean,
  first: readonly HostChange[] = [],
): Promise<string> {
  const { existing } = given;
  const { files, takeover } = existing;
  const changes: readonly HostChange[] = [
    ...first,
    [files.config, `add at the end: ${INCLUDE_LINE}`],
    [files.hba, "add at the top, for pgcm's own roles:", ...ownRules(takeover).map((rule) => `  ${rule}`)],
    [files.auto, ...settingChanges(existing)],
    ['TLS', certificateChange(given)],
    ...(existing.isStandby ? [] : [['The database', ...databaseChanges(existing)] as const]),
    ...(await packagedServer.changes(system, existing)),
    ['PgBouncer', ...(await bouncerChanges(system))],
    ['This host', ...hostChanges(hasOwnEtcd)],
  ];
  const lines = changes.flatMap(([subject, ...details]) => [
    `  ${subject}`,
    ...details.map((one) => `    ${one}`),
  ]);
  return (
    `pgcm makes these changes, and ${existing.isStandby ? 'restarts this standby once' : 'does not restart PostgreSQL'}. ` +
    `Beside each file that it changes, it keeps a copy: FILE${COPY_ENDING}\n\n${lines.join('\n')}\n\n`
  );
}

const TIMEOUTS = ['wal_sender_timeout', 'wal_receiver_timeout'];

function settingChanges({ settings }: Existing): readonly string[] {
  const enforced = Object.entries(ENFORCED_SETTINGS).map(([name, value]) =>
    settings[name] === value
      ? `set ${name} = ${value}`
      : `set ${name} = ${value} (now: ${settings[name] ?? ''})`,
  );
  const managed = OVERRIDDEN.filter((name) => !(name in ENFORCED_SETTINGS) && !TIMEOUTS.includes(name));
  const standbys = settings['synchronous_standby_names'] ?? '';
  return [
    ...enforced,
    ...TIMEOUTS.map(
      (name) =>
        `limit ${name} to 5 s${name === 'wal_receiver_timeout' ? ' on a standby' : ''} (now: ${Number(settings[name]) / 1_000} s)`,
    ),
    `manage ${managed.join(', ')}`,
    ...(standbys === '' ? [] : [`commits stop waiting for your synchronous standbys (now: ${standbys})`]),
    'from its next start on, the data directory has a file standby.signal: only pgcm makes this server a primary',
  ];
}

function certificateChange({ existing, host, certificate }: Examined): string {
  const file = certificateFile(existing);
  switch (certificate) {
    case 'none':
      return `turn on TLS, with the certificate ${places.postgresCert}`;
    case 'cluster':
      return `keep the certificate ${file}`;
    case 'accepted':
      return `keep the certificate ${file}, which you continue to renew yourself`;
    case 'placeholder':
    case 'foreign':
      return `use the certificate ${places.postgresCert} instead of ${file}, because ${whyNotKept(host)}`;
  }
}

function databaseChanges({ takeover: { standbyUser, createsApp, sharesRole } }: Existing): readonly string[] {
  return [
    `create the role ${standbyUser}, which copies all data to the standbys, and one replication slot for each standby`,
    sharesRole === true
      ? 'let your role pgcm monitor the server, with its present password and rules'
      : 'create the role pgcm, which has no password, and may monitor the server',
    'create the group pgcm_proxy, and in it a role for each host, which gives the password hashes of ordinary roles to its PgBouncer',
    "create the schema pgcm in the database postgres, for pgcm's functions",
    'let these roles connect to the database postgres, and grant them what they need of pg_catalog there if PUBLIC lacks it',
    ...(createsApp ? ['create the role app, and the empty database app'] : []),
  ];
}

async function bouncerChanges(system: System): Promise<readonly string[]> {
  const isRunning = await system.isActive(pooledEndpoint.unit);
  const all = [pooledEndpoint, ...extraEndpoints].map(({ port }) => port).join(', ');
  return [
    `replace ${pooledEndpoint.ini} and ${places.bouncerUsers}, and give ${places.bouncer} to the user pgcm-proxy`,
    `create ${places.bouncerTemplate} and ${places.bouncerDropIn}`,
    ...(isRunning ? ['restart pgbouncer.service, which disconnects the clients that it has now'] : []),
    `listen on the ports ${all} of all addresses, or of those in --listen. A client gets in only if pg_hba.conf admits it`,
    'the read-only endpoint works once a standby has joined',
  ];
}

function hostChanges(hasOwnEtcd: boolean): readonly string[] {
  const etcd = `disable etcd.service if it has no data, and start pgcm-etcd on the ports ${ports.etcdClients} and ${ports.etcdMembers}`;
  return [
    `create /etc/pgcm and ${places.state}, and add the user postgres to the group pgcm`,
    `start pgcm-supervise (port ${ports.api}), pgcm-proxy, pgcm-join.socket (port ${ports.join}) and pgcm-renew.timer`,
    ...(hasOwnEtcd ? [etcd] : []),
  ];
}
