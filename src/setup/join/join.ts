import type { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import { EtcdCoordinationStore } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { bouncerPassword, startBouncer, waitForProxy } from '../programs/bouncer.js';
import { publicKeyOf } from '../certificates/certificates.js';
import { appHostConfig, clientUrl, etcdAccess } from '../programs/configuration.js';
import { acceptHosts, configureDatabaseHost, writeAppPassfile } from '../programs/database-host.js';
import { answers, reading, stopDebiansEtcd, withEtcd } from '../programs/etcd.js';
import { joinEtcd, survivalNote } from '../programs/etcd-members.js';
import { installedEtcd, installedPostgres } from '../host.js';
import { ownKey, signOwnCertificate } from '../certificates/identity.js';
import type { InitOptions } from '../init/init-options.js';
import { openOwnFolders } from '../installation.js';
import { ask, findAuthority } from './join-client.js';
import { copyConfiguration, requireFilesElsewhere } from './join-copy.js';
import { appAnswer, databaseAnswer, type DatabaseAnswer } from './join-protocol.js';
import { wasRemoved } from '../leave/leave.js';
import { places } from '../places.js';
import { startSupervise, waitForCopy } from '../programs/postgres.js';
import { requireSameNamespace } from './shared-etcd.js';
import type { Step } from '../steps.js';
import { groupReadable, worldReadable, onlyPostgres, type System } from '../system.js';
import { proofOf, type Token } from './tokens.js';
import { sortDifference } from '../../domain/checks/sort-order.js';
import { sortVersionsOf } from '../../adapters/postgres/data/collations.js';
import { programOf } from '../programs/postmaster.js';
import { requireRecentDaemons, requireVersions } from '../versions.js';
import { fitSettings, hasStatistics, sizeOfService } from '../programs/postgres-size.js';
import { KEPT_SETTINGS } from '../takeover/certificate.js';
import { statePath } from '../../util/files/state-paths.js';
import { SEGMENT_NAME } from '../../adapters/postgres/wal/wal-segment.js';
import { namesIn } from '../../adapters/postgres/disk/layout.js';
import { newPassword, type ClusterSecrets } from '../certificates/cluster-secrets.js';
import { isSettled } from '../init/correction.js';
import {
  isPortInUse,
  prepareDataFolder,
  requireDataFolder,
  requireFitPath,
  USUAL_PORT,
} from '../programs/data-place.js';
import { appLogin, memberLogin } from '../roles/own-login.js';
import { takeOwnRole, takeSharedLogin } from '../roles/own-role.js';
import { asProxy } from '../roles/primary-login.js';
import { platform } from '../../util/this-platform.js';
import { requireOpenPorts } from '../packaging/host-rules.js';

export interface JoinOptions extends InitOptions {
  /** The existing database host that receives the join request: `pg01` in `pgcm join pg01`. */
  readonly via: string;
  readonly token: Token;
  /** Only if this host already runs a standby of the cluster: prepares it for pgcm. */
  readonly takeOver?: Step;
  /** Whether that standby keeps its own certificate. Asked once this host has the CA of the cluster. */
  readonly keepsCertificate?: () => Promise<boolean>;
}

const SHARED_LOGIN = `The hosts of this cluster share one login in PostgreSQL. When all have this release, run on each: pgcm update-setup\n`;

export async function askToJoin<T extends Pick<DatabaseAnswer, 'endpoints' | 'namespace'>>(
  { via, token, host, system, signal, externalEtcd }: JoinOptions,
  request: object,
  answer: z.ZodType<T>,
): Promise<T> {
  const ca = await findAuthority(via, token, signal);
  await openOwnFolders(system);
  const key = await ownKey(system);
  const own = { name: host.name, publicKey: publicKeyOf(key), proof: proofOf(token, key) };
  const { id, secret } = token;
  const body = { ...request, id, secret, ...own, takesOwnRole: true };
  const joined = await ask({ host: via, path: '/join' }, body, answer, { ca }, signal);
  const [needsOwn, hasOwn] = [joined.endpoints.length === 0, externalEtcd !== undefined];
  if (needsOwn && externalEtcd !== undefined)
    requireSameNamespace(externalEtcd.namespace, joined.namespace, via);
  if (needsOwn === hasOwn) return joined;
  throw new PgcmError(
    'refused',
    needsOwn
      ? `this cluster uses an etcd that pgcm did not create. Run the command again with --etcd-endpoints and the other etcd options. Copy the values for these options from ${places.config} on ${via}`
      : 'pgcm runs the etcd of this cluster, and knows its address. Remove the etcd options from the command',
  );
}

export async function requireEtcd(system: System): Promise<string> {
  const etcd = await installedEtcd(system);
  if (etcd !== undefined) return etcd;
  throw new PgcmError(
    'refused',
    `etcd is missing on this host. Run: ${platform.commands.install(platform.packages.etcd)}`,
  );
}

/**
 * The steps of `pgcm join` on a database host.
 * @param note receives a sentence for the end of the output
 */
export function databaseSteps(given: JoinOptions, note: (text: string) => void): readonly Step[] {
  const { via, host, system, log, signal, externalEtcd } = given;
  let cluster: DatabaseAnswer | undefined;
  let runsEtcd = false;
  let needsPlace = false;
  const joined = (): DatabaseAnswer => {
    if (cluster === undefined) throw new PgcmError('internal', 'the first step has not run');
    return cluster;
  };
  return [
    {
      what: `ask ${via} to admit this host`,
      run: async () => {
        const etcd = (await (externalEtcd === undefined ? requireEtcd : installedEtcd)(system)) ?? '0';
        const request = { kind: 'database', postgres: await installedPostgres(), etcd, wantsTree: true };
        cluster = await askToJoin(given, request, databaseAnswer);
        note(await requireVersions(system, { postgres: cluster.secrets.postgres }, 'existing'));
        await requireOpenPorts(system, host, {
          hasEtcd: externalEtcd === undefined,
          postgres: cluster.secrets.place.port,
        });
        await requireFilesElsewhere(cluster, via);
        needsPlace = given.takeOver === undefined && !(await isSettled(system));
        if (needsPlace) await requirePlace(given, cluster.secrets);
        const { authority, authorityKey } = cluster;
        await signOwnCertificate(system, { cert: authority, key: authorityKey }, host, signal);
      },
    },
    {
      what:
        externalEtcd === undefined
          ? 'add this host to etcd, which remembers who the primary is'
          : 'connect to your etcd, which remembers who the primary is',
      run: async () => {
        await withEtcd(joined().endpoints, given, async (etcd) => {
          if (externalEtcd !== undefined) await answers(etcd, signal);
          await requireRecentDaemons(etcd, signal);
          if (!(await wasRemoved({ etcd, log, signal }, system))) return;
          const advice = 'Run pgcm leave on this host, and then join again';
          throw new PgcmError('refused', `${host.name} was removed from the cluster. ${advice}`);
        });
        // This can refuse the host, so it comes before etcd counts on its vote.
        if (given.takeOver === undefined) {
          const { place, postgres } = joined().secrets;
          const sized = {
            name: host.name,
            size: await sizeOfService(system, place.dataDirectory),
            hasStatistics: await hasStatistics(system, postgres),
          };
          note(await withEtcd(joined().endpoints, given, (etcd) => fitSettings(etcd, sized, log, signal)));
        }
        if (externalEtcd !== undefined) return;
        await stopDebiansEtcd(system);
        runsEtcd = await withEtcd(joined().endpoints, given, (etcd) => joinEtcd(etcd, given));
      },
    },
    {
      what: `write the configuration to ${places.config}`,
      run: async (report) => {
        const { secrets, endpoints } = joined();
        const own = runsEtcd ? [clientUrl(host.address)] : [];
        if (needsPlace) await prepareDataFolder(system, secrets.place);
        await copyConfiguration(system, joined(), report);
        const created = etcdAccess([...new Set([...own, ...endpoints])]);
        const settings = (await given.keepsCertificate?.()) === true ? KEPT_SETTINGS : undefined;
        await configureDatabaseHost(system, host, secrets, externalEtcd?.settings ?? created, settings);
      },
    },
    ...(given.takeOver === undefined ? [] : [given.takeOver]),
    {
      what:
        given.takeOver === undefined
          ? 'take a base backup of the primary'
          : 'let pgcm run this standby, with the data that it has',
      run: async (report) => {
        const { endpoints, secrets } = joined();
        const { sortOrder } = await withEtcd(endpoints, given, (etcd) =>
          new EtcdCoordinationStore(etcd, reading, log).read(signal),
        );
        const difference = sortDifference(
          sortOrder,
          await sortVersionsOf(programOf(secrets.postgres, 'postgres'), signal),
        );
        if (difference !== undefined) {
          const warning = `Warning: ${host.name} sorts text with ${difference}. It gets no readers, and is not promoted unless you allow it. See "Sort order" in docs/updates.md.`;
          report(`${warning}\n`);
          note(`${warning}\n`);
        }
        if (given.takeOver === undefined) await markEarlierData(system, secrets.place.dataDirectory);
        await startSupervise(system);
        await withEtcd(joined().endpoints, given, (etcd) =>
          waitForCopy(new EtcdCoordinationStore(etcd, reading, log), host.name, report, signal),
        );
      },
    },
    {
      what: 'start PgBouncer',
      run: async () => {
        await asProxy(joined().endpoints, given, async (proxy) => {
          if (await takeSharedLogin(proxy, joined().secrets.passwords.proxy)) note(SHARED_LOGIN);
          else await takeOwnRole(proxy, memberLogin(proxy, host.name));
        });
        await startBouncer(system, 'database', joined().secrets.place.port, signal, given.listen);
        await waitForProxy(joined().endpoints, given);
        const isExternalEtcd = externalEtcd !== undefined;
        note(await withEtcd(joined().endpoints, given, (etcd) => survivalNote(etcd, isExternalEtcd, signal)));
      },
    },
    { what: 'let other hosts join through this host, too', run: () => acceptHosts(system) },
  ];
}

/** @throws PgcmError if this host cannot use the data directory or the port that `pgcm init` was given */
async function requirePlace(given: JoinOptions, { place, takeover }: ClusterSecrets): Promise<void> {
  const { system, host, signal } = given;
  const { dataDirectory, port, volume } = place;
  if (volume !== undefined) await requireFitPath(dataDirectory);
  await requireDataFolder(given, place, 'join');
  // A server that runs on the data directory is this member's own.
  if (
    takeover !== undefined ||
    port === USUAL_PORT ||
    (await system.exists(`${dataDirectory}/postmaster.pid`))
  )
    return;
  if (await isPortInUse(port, signal))
    throw new PgcmError(
      'refused',
      `the cluster's PostgreSQL has the port ${port}, which another program uses on ${host.name}. Stop it for good, and join again. To find it, run: ss -ltnp sport = :${port}`,
    );
}

/** Such data may have served another cluster from the same backups. `supervise` then counts its commits before a repair. */
async function markEarlierData(system: System, dataDirectory: string): Promise<void> {
  const hasRun = await system.exists(places.hostId);
  // pgBackRest restores a backup without its WAL. There is nothing to count then, and the repository has the same data.
  const isRestored =
    (await system.exists(`${dataDirectory}/backup_label`)) &&
    !(await namesIn(`${dataDirectory}/pg_wal`)).some((name) => SEGMENT_NAME.test(name));
  if (!hasRun && !isRestored && (await system.exists(`${dataDirectory}/PG_VERSION`)))
    await system.write(statePath(places.state, 'earlier-data'), '', onlyPostgres);
}

/** The steps of `pgcm join --app`. */
export function appSteps(given: JoinOptions): readonly Step[] {
  const { via, host, system, signal, externalEtcd } = given;
  let port = 0;
  let isShared = false;
  let endpoints: readonly string[] = [];
  return [
    {
      what: `ask ${via} to admit this host`,
      run: async () => {
        const answer = await askToJoin(given, { kind: 'app' }, appAnswer);
        ({ port, endpoints } = answer);
        await system.write(places.ca, answer.authority, worldReadable);
        await system.write(places.cert, answer.certificate, worldReadable);
        const { proxy: shared, app } = answer.passwords;
        isShared = shared !== undefined;
        await system.create(places.proxyPassword, `${shared ?? newPassword()}\n`, groupReadable);
        if (app !== undefined) await writeAppPassfile(system, { app });
        await bouncerPassword(system);
        const etcd = externalEtcd?.settings ?? etcdAccess(answer.endpoints);
        await system.create(places.config, appHostConfig(host, port, etcd, answer), worldReadable);
      },
    },
    {
      what: 'start PgBouncer',
      run: async () => {
        await withEtcd(endpoints, given, (etcd) => requireRecentDaemons(etcd, signal));
        if (!isShared) await asProxy(endpoints, given, (proxy) => takeOwnRole(proxy, appLogin(proxy)));
        await startBouncer(system, 'app', port, signal, given.listen);
        await waitForProxy(endpoints, given);
        await system.enable('pgcm-renew.timer');
      },
    },
  ];
}
