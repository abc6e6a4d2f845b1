import { PgcmError } from '../../domain/errors.js';
import { nameIn } from '../join/app-names.js';
import { readSecrets, type ClusterSecrets } from '../certificates/cluster-secrets.js';
import { SANDBOX_DROP_IN } from '../packaging/folders.js';
import { removeFiles } from '../packaging/units.js';
import { deleteState, keep, KEPT, stopBouncers, stopSupervise, turnOff } from '../leave/leave-host.js';
import type { LeaveOptions } from '../leave/leave-options.js';
import { wasRemoved } from '../leave/leave.js';
import { places } from '../places.js';
import { stopPostgres } from '../programs/postmaster.js';
import { hostStore, readRoster, entitlementOf } from '../programs/roster.js';
import type { Step } from '../steps.js';
import { worldReadable, type System } from '../system.js';
import { restoreBouncer } from './bouncer.js';
import { restoreFiles, tidyDatabase } from './database.js';
import { startAsPackaged } from './service.js';
import { platform } from '../../util/this-platform.js';

export interface HandBack extends LeaveOptions {
  readonly system: System;
  readonly secrets: ClusterSecrets;
  /** The key with the address of the primary. */
  readonly routeKey: string;
  /** Receives what the administrator should read after the last step. */
  readonly note: (text: string) => void;
}

/** Whether this is the only database host of a cluster that `pgcm init` has created, so that its data may be written. */
export async function isLastHost(given: LeaveOptions, system: System): Promise<boolean> {
  const secrets = await readSecrets(system);
  if (secrets === undefined) return false;
  // etcd may be gone by now.
  if ((await system.read(places.handingBack)) !== undefined) return true;
  const { name, etcd, log, signal } = given;
  if (await wasRemoved(given, system)) return false;
  const { databaseHosts } = await readRoster(given, await hostStore(given).read(signal), signal);
  if (databaseHosts.some((other) => other !== name)) return false;
  const found = await entitlementOf({ etcd, log }).read(signal);
  if (found.kind === 'record') return found.record.primary === name;
  // `pgcm init` was interrupted, or etcd has lost its data. Then a standby may still have a primary somewhere.
  const has = async (file: string): Promise<boolean> =>
    (await system.read(`${secrets.place.dataDirectory}/${file}`)) !== undefined;
  return found.kind === 'missing' && (await has('PG_VERSION')) && !(await has('standby.signal'));
}

/** The steps of `pgcm leave` on the last database host. It is safe to repeat them. */
export function handBackSteps(given: HandBack): readonly Step[] {
  const { system, secrets, note } = given;
  const data = secrets.place.dataDirectory;
  const bouncers = stopBouncers(system);
  const isHandedBack = async (): Promise<boolean> => (await system.read(places.handingBack)) === HANDED_BACK;
  return [
    { what: 'close the cluster to new hosts', run: () => close(given) },
    {
      what: bouncers.what,
      run: async (report) => {
        // Without the template, `pgcm init` has not got as far as PgBouncer, which is then still the site's.
        if ((await system.read(places.bouncerTemplate)) !== undefined) await bouncers.run(report);
      },
    },
    {
      what: "stop PostgreSQL, and take pgcm's settings and rules out of its configuration",
      run: async () => {
        if (await isHandedBack()) return;
        await stopSupervise(system);
        await stopPostgres(system, data);
        await restoreFiles(system, secrets);
      },
    },
    {
      what: `start PostgreSQL with ${platform.postgresService}`,
      run: async () => {
        await startAsPackaged(given);
        await system.write(places.handingBack, HANDED_BACK, worldReadable);
      },
    },
    { what: "drop pgcm's roles, functions and replication slots", run: () => tidyDatabase(given) },
    {
      what: given.isExternalEtcd ? "delete pgcm's keys in etcd" : 'stop etcd, and delete its data',
      run: () => endEtcd(given),
    },
    {
      what: "restore PgBouncer's files, and delete the certificates, passwords and configuration of pgcm",
      run: async () => {
        await restoreBouncer(system, note);
        await removeFiles(system, [places.bouncerDropIn, SUPERVISE_DROP_IN, SANDBOX_DROP_IN]);
        const spooled = await deleteState(system, secrets.place.dataDirectory);
        if (spooled !== undefined) note(spooled);
        if (secrets.takeover?.createsApp !== false && (await system.read(places.appPassfile)) !== undefined) {
          await keep(system, places.appPassfile);
          note(
            `The role and the database "app" stay. The password that pgcm has set is in ${KEPT}/app.pgpass.`,
          );
        }
        await system.succeeds('gpasswd', ['--delete', 'postgres', 'pgcm']);
        await system.removeFolders([places.tokens, '/etc/pgcm']);
      },
    },
  ];
}

/** The content of `places.handingBack` once the platform's service runs PostgreSQL. A second run must not stop it again. */
const HANDED_BACK = `${platform.name}\n`;

export const SUPERVISE_DROP_IN = '/etc/systemd/system/pgcm-supervise.service.d/native.conf';

async function close(given: HandBack): Promise<void> {
  const { name, system, note, signal } = given;
  if ((await system.read(places.handingBack)) !== undefined) return;
  await system.run('systemctl', ['stop', 'pgcm-join.socket', 'pgcm-join.service']);
  if (!(await isLastHost(given, system))) {
    await system.run('systemctl', ['start', 'pgcm-join.socket']);
    throw new PgcmError(
      'refused',
      `another host has just joined, so ${name} is not the last one. See: pgcm status`,
    );
  }
  const { apps } = await readRoster(given, await hostStore(given).read(signal), signal);
  if (apps.length > 0)
    note(
      `If you have not done so, run pgcm leave on these application hosts: ${apps.map(nameIn).join(', ')}`,
    );
  await system.write(places.handingBack, '', worldReadable);
}

async function endEtcd({ etcd, isExternalEtcd, routeKey, system, signal }: HandBack): Promise<void> {
  if (!isExternalEtcd) {
    await turnOff(system, 'pgcm-etcd');
    await system.removeFolders([places.etcdData]);
    return;
  }
  // With these keys, a later `pgcm init` would take this for a cluster that exists.
  const { kvs } = await etcd.getPrefix('/pgcm/', signal);
  for (const key of [routeKey, ...kvs.map((one) => one.key)]) {
    await etcd.repeatableTxn({ compare: [], then: [{ delete: key }] }, signal);
  }
}
