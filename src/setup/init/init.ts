import { EtcdEntitlementStore } from '../../adapters/etcd/stores/cluster/entitlement-store.js';
import { startBouncer, waitForProxy } from '../programs/bouncer.js';
import { newAuthority } from '../certificates/certificates.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { clientUrl, etcdAccess } from '../programs/configuration.js';
import { acceptHosts, configureDatabaseHost } from '../programs/database-host.js';
import {
  answers,
  createUsers,
  reading,
  startFirstMember,
  stopDebiansEtcd,
  withEtcd,
} from '../programs/etcd.js';
import { keepCopies, openExisting } from './existing.js';
import { readAuthority, signOwnCertificate } from '../certificates/identity.js';
import { openOwnFolders } from '../installation.js';
import { renewOutdatedPasswords } from './kit-passwords.js';
import { places } from '../places.js';
import { createDatabase, createRoles, startSupervise, waitForPrimary } from '../programs/postgres.js';
import { editAsPostgres } from '../programs/postgres-files.js';
import { withConfinedApp } from '../programs/confined-app.js';
import { withRequiredTls } from '../programs/required-tls.js';
import { inheritAccess, isFromBackup } from './restored.js';
import { requireOwnKeys } from '../join/shared-etcd.js';
import { describeSilence } from '../silence.js';
import type { Step } from '../steps.js';
import { KEPT_SETTINGS } from '../takeover/certificate.js';
import type { Examined } from '../takeover/obstacles.js';
import type { InitOptions } from './init-options.js';
import { requireVersions } from '../versions.js';
import {
  describeFirstSettings,
  hasStatistics,
  sizeOfService,
  storeFirstSettings,
} from '../programs/postgres-size.js';
import { endFollower, isFollower, takeoverCheck, whileStopped } from './follower.js';
import { secretsFor } from './first-secrets.js';
import { correctionSteps, isSettled } from './correction.js';
import { requireVolume } from '../../adapters/postgres/disk/volume.js';
import { describePlace } from './first-place.js';
import { prepareDataFolder } from '../programs/data-place.js';
import { worldReadable } from '../system.js';
import { memberLogin } from '../roles/own-login.js';
import { isSetUp, takeOwnRole } from '../roles/own-role.js';
import { asProxy } from '../roles/primary-login.js';
import { requireOpenPorts } from '../packaging/host-rules.js';

/**
 * The steps of `pgcm init`. They create a cluster with this host as its first member.
 * @param examined the server that pgcm takes over. Without it, pgcm creates a new data directory.
 * @param tell receives the settings that pgcm chooses for a new database
 */
export async function initSteps(
  given: InitOptions,
  examined: Examined | undefined,
  tell?: (text: string) => void,
): Promise<readonly Step[]> {
  const { host, system, log, signal, externalEtcd } = given;
  const existing = examined?.existing;
  const stored = await readSecrets(system);
  let secrets = await secretsFor(given, existing);
  const follows = await isFollower(system);
  const remarks = await requireVersions(
    system,
    { etcd: externalEtcd === undefined, bouncer: true, postgres: secrets.postgres },
    stored === undefined && given.backup === undefined ? 'new' : 'existing',
  );
  if (remarks !== '') tell?.(remarks);
  const { port } = secrets.place;
  await requireOpenPorts(system, host, { hasEtcd: externalEtcd === undefined, postgres: port });
  const endpoints = [clientUrl(host.address)];
  const { dataDirectory } = secrets.place;
  // Data from a takeover or a backup keeps its settings, also if a second run lacks the flag.
  const isNew =
    existing === undefined &&
    given.backup === undefined &&
    !(await system.exists(`${dataDirectory}/PG_VERSION`));
  const hasMember = await isSettled(system);
  if (hasMember) await requireVolume({ dataDirectory, stateDirectory: places.state, member: host.name });
  const newPlace = existing === undefined && !hasMember ? secrets.place : undefined;
  if (newPlace !== undefined) tell?.(await describePlace(given, newPlace));
  const sized = isNew
    ? {
        name: host.name,
        size: await sizeOfService(system, dataDirectory),
        hasStatistics: await hasStatistics(system, secrets.postgres),
      }
    : undefined;
  if (sized !== undefined) tell?.(describeFirstSettings(sized));
  if (!hasMember || follows) tell?.(await describeSilence(host.name, signal));
  const origin = follows ? "promote the follower's" : given.backup ? 'restore the' : 'create a';
  return [
    ...(follows && given.backup ? [takeoverCheck(given, given.backup, secrets)] : []),
    ...(externalEtcd === undefined ? [] : [checkKeys(externalEtcd.namespace, given)]),
    // Before a takeover, a configuration file is the site's own.
    ...(existing !== undefined && stored === undefined ? [] : await correctionSteps(given, 'init', newPlace)),
    {
      what: 'create the certificates of the cluster',
      run: async () => {
        const authority = (await readAuthority(system)) ?? (await newAuthority(signal));
        const isSigned = await signOwnCertificate(system, authority, host, signal);
        if (isSigned && hasMember) await system.write(places.reloadPending, '', worldReadable);
        await openOwnFolders(system);
      },
    },
    {
      what: `write the configuration to ${places.config}`,
      run: async () => {
        const isFirstRun = (await readSecrets(system)) === undefined;
        if (existing !== undefined && isFirstRun) await keepCopies(system, existing);
        if (newPlace !== undefined) await prepareDataFolder(system, newPlace);
        const etcd = externalEtcd?.settings ?? etcdAccess(endpoints);
        // A second run may lack --existing. It must not replace a certificate that the first one has kept.
        const isKept =
          examined === undefined
            ? (await system.read(places.postgresSettings)) === KEPT_SETTINGS
            : examined.certificate === 'accepted';
        await configureDatabaseHost(system, host, secrets, etcd, isKept ? KEPT_SETTINGS : undefined);
      },
    },
    {
      what: `${externalEtcd === undefined ? 'start' : 'connect to your'} etcd, which remembers who the primary is`,
      run: () =>
        withEtcd(endpoints, given, async (etcd) => {
          if (externalEtcd !== undefined) {
            await answers(etcd, signal);
            return;
          }
          await stopDebiansEtcd(system);
          await startFirstMember(etcd, system, host, signal);
          await createUsers(etcd, signal);
        }),
    },
    {
      what: `${existing === undefined ? origin : 'take over the'} database with PostgreSQL ${secrets.postgres}`,
      run: () =>
        withEtcd(endpoints, given, async (etcd) => {
          if (existing !== undefined) await openExisting(system, existing, signal);
          const store = new EtcdEntitlementStore(etcd, reading, log);
          if ((await store.read(signal)).kind === 'missing') {
            if (sized !== undefined) await storeFirstSettings(etcd, sized, signal);
            await whileStopped(system, () => createDatabase(system, secrets, given.backup));
          }
          // Data from a takeover or a backup keeps its rules, and so does a cluster that has run already.
          const isOwn = secrets.takeover === undefined && !(await isFromBackup(system));
          if (isOwn && secrets.place.configFile === '' && !(await system.exists(places.hostId)))
            await editAsPostgres(system, `${dataDirectory}/pg_hba.conf`, (text, newline) =>
              withRequiredTls(withConfinedApp(text, newline), newline),
            );
        }),
    },
    {
      what: existing === undefined ? 'start PostgreSQL' : 'let pgcm run PostgreSQL',
      run: async () => {
        if (follows) await endFollower(system);
        await startSupervise(system);
        await waitForPrimary(system, secrets.place, signal);
        secrets = await renewOutdatedPasswords(system, secrets, given.backup?.endsEarly);
        await createRoles(system, secrets);
      },
    },
    {
      what: 'start PgBouncer',
      run: async () => {
        await inheritAccess(system, host, secrets);
        if (!(await isSetUp(system)))
          await asProxy(endpoints, given, (proxy) => takeOwnRole(proxy, memberLogin(proxy, host.name)));
        await startBouncer(system, 'database', port, signal, given.listen);
        await waitForProxy(endpoints, given);
      },
    },
    { what: 'let other hosts join', run: () => acceptHosts(system) },
  ];
}

function checkKeys(namespace: string, given: InitOptions): Step {
  return {
    what: 'check that this cluster is new to your etcd',
    run: () => withEtcd([], given, (etcd) => requireOwnKeys(etcd, namespace, given)),
  };
}
