import { connectionString } from '../setup/database-host.js';
import { findExisting } from '../setup/existing.js';
import { initSteps } from '../setup/init.js';
import { md5Warning } from '../setup/md5-roles.js';
import { places } from '../setup/places.js';
import { runSteps } from '../setup/steps.js';
import { System } from '../setup/system.js';
import type { Command } from './context.js';
import { newToken, externalEtcd, howToConnect, requireRoot, showPlan, silentLog, thisHost } from './setup.js';
import { vipSteps } from './vip.js';

export const run: Command<'init'> = async ({ config, flags, signal, stdout }) => {
  requireRoot('init');
  const system = new System(signal);
  const host = await thisHost(config);
  const isFlag = flags?.has('vip') === true;
  const last = await vipSteps(config.vip, { isFlag, host, system }, signal);
  const first = await initSteps(
    { host, system, log: silentLog, signal, externalEtcd: externalEtcd(config) },
    config.existing,
  );
  const steps = [...first, ...last];
  stdout.write(
    `pgcm will create a PostgreSQL cluster. ${host.name} (${host.address}) is its first host.\n\n`,
  );
  const existing = config.existing === '' ? undefined : await findExisting(system, config.existing);
  const md5 = existing === undefined ? '' : await md5Warning(system, existing.place.port);
  if (config['dry-run']) {
    showPlan(steps, stdout);
    stdout.write(md5);
    return 0;
  }
  await runSteps(steps, stdout);
  const join = `pgcm join ${host.address} --token`;
  const [databaseToken, appToken] = [await newToken(system), await newToken(system, ['--app'])];
  stdout.write(`
The cluster is up. Add two more hosts, so that it survives the loss of a host. On each new host, install pgcm and run:
  ${join} ${databaseToken}

On each host with an application, run:
  ${join} ${appToken} --app

Keep the first token off application hosts: it gives full control of the cluster.
Each token is valid for an hour, and for up to 5 hosts. For a new one, run: pgcm token, or: pgcm token --app

Connect:           psql '${connectionString('localhost')}'
Other clients:     host ${host.address}, port 6432. The password of the role "app" is in ${places.appPassfile}
Show the cluster:  pgcm status
Move the primary:  pgcm failover

${await howToConnect(system, signal)}${md5}`);
  return 0;
};
