/** Faults whose advice needs systemd or root. The commands that cure them come from the findings. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import { places } from '../../../src/setup/places.js';
import { cures, type AdviceSite, type Fault } from '../../support/advice.js';
import { eventually } from '../../support/eventually.js';
import { paging, placesIn } from '../../support/explained.js';
import { headingsIn } from '../../support/manual.js';
import { asRoot, type AdviceReader } from '../advice-site.js';
import { databaseHosts, logsIn, primaryOf, untilWell } from '../installed-cluster.js';
import { addInstalledHost } from '../readme-disks.js';
import { patient, roles, untilStatus, untilWritten } from '../recovery.js';

const DRY_RUN = { looking: 'pgcm failover --dry-run' };

/** A command on the asynchronous standby causes the fault. */
const onStandby =
  (command: string, reader: AdviceReader = {}) =>
  async (hosts: Hosts): Promise<Fault> => {
    const { primary, survivor } = await roles(hosts);
    await hosts.check(survivor, command, patient);
    return { site: asRoot(hosts, primary, reader) };
  };

export const superviseStopped = onStandby('systemctl stop pgcm-supervise');
export const superviseStoppedBeforeMove = onStandby('systemctl stop pgcm-supervise', DRY_RUN);
export const daemonsStoppedBeforeMove = onStandby('systemctl stop pgcm-supervise pgcm-proxy', DRY_RUN);

export async function primaryUnseen(hosts: Hosts): Promise<Fault> {
  const { primary, survivor } = await roles(hosts);
  await hosts.check(primary, 'systemctl stop pgcm-supervise');
  return { site: asRoot(hosts, survivor, { ...DRY_RUN, on: [primary] }) };
}

/** Only the asynchronous standby is seen, and it still streams. */
export async function entitledUnseen(hosts: Hosts): Promise<Fault> {
  const { primary, sync, survivor } = await roles(hosts);
  await Promise.all([primary, sync].map((name) => hosts.check(name, 'systemctl stop pgcm-supervise')));
  return {
    site: asRoot(hosts, survivor, { on: [primary] }),
    release: () => hosts.check(sync, 'systemctl start pgcm-supervise'),
    check: async () => assert.equal(await primaryOf(hosts), primary),
  };
}

export async function proxyStopped(hosts: Hosts): Promise<Fault> {
  const { primary, survivor } = await roles(hosts);
  await hosts.check(survivor, 'systemctl stop pgcm-proxy');
  return { site: asRoot(hosts, primary), check: () => hosts.check(survivor, 'systemctl start pgcm-proxy') };
}

export async function bouncerStopped(hosts: Hosts): Promise<Fault> {
  const primary = await primaryOf(hosts);
  await hosts.check('app1', 'systemctl stop pgbouncer');
  return { site: asRoot(hosts, primary), check: async () => assert.ok(await logsIn(hosts, 'app1')) };
}

export async function relayStopped(hosts: Hosts): Promise<Fault> {
  const primary = await primaryOf(hosts);
  await hosts.check('app1', 'systemctl stop pgcm-relay.socket pgcm-relay');
  // Its PgBouncers restart, and lead to PostgreSQL directly.
  await eventually(() => logsIn(hosts, 'app1'), { limit: 90_000, every: 500 });
  return { site: asRoot(hosts, primary), check: async () => assert.ok(await logsIn(hosts, 'app1')) };
}

/** `relayStopped` has caused it. */
export async function afterRelayStopped(hosts: Hosts): Promise<Fault> {
  return { site: asRoot(hosts, await primaryOf(hosts)) };
}

/** The reader goes to a database host, and stays there. */
export async function moveFromAppHost(hosts: Hosts): Promise<Fault> {
  const { primary, sync, survivor } = await roles(hosts);
  let here = asRoot(hosts, 'app1', DRY_RUN);
  const site: AdviceSite = {
    look: () => here.look(),
    run: (command, found) => (here = asRoot(hosts, survivor, DRY_RUN)).run(command, found),
  };
  return {
    site,
    check: async () => assert.equal(await primaryOf(hosts), sync, `${primary} was the primary`),
  };
}

export async function optionDiffers(hosts: Hosts): Promise<Fault> {
  const { primary, survivor } = await roles(hosts);
  const FILE = '/etc/pgcm/config.toml';
  await hosts.check(survivor, `sed -i '1i sync-mode = "strict"' ${FILE} && systemctl restart pgcm-supervise`);
  return { site: asRoot(hosts, primary), byHand: () => hosts.check(survivor, `sed -i 1d ${FILE}`) };
}

const address = (how: 'add' | 'del', own: string): string => `ip address ${how} ${own}/32 dev lo`;

export async function addressAbsent(hosts: Hosts): Promise<Fault> {
  await hosts.allowNonlocalBind('app1');
  const gone = readmeHosts.app1.replace(/\d+$/, '199');
  await hosts.check(
    'app1',
    `${address('add', gone)} && pgcm listen ${gone} && ${address('del', gone)}`,
    patient,
  );
  return { site: asRoot(hosts, 'pg01'), fill: { ADDRESS: readmeHosts.app1 } };
}

export async function addressPublic(hosts: Hosts): Promise<Fault> {
  await hosts.allowNonlocalBind('app1');
  // This block is reserved for documentation.
  const open = '192.0.2.7';
  await hosts.check('app1', `${address('add', open)} && pgcm listen ${open}`, patient);
  const check = (): Promise<string> => hosts.check('app1', address('del', open));
  return { site: asRoot(hosts, 'pg01'), fill: { PRIVATE_ADDRESS: readmeHosts.app1 }, check };
}

export async function oneHostListens(hosts: Hosts): Promise<Fault> {
  for (const host of databaseHosts) await hosts.allowNonlocalBind(host);
  await hosts.check('pg01', `pgcm listen ${readmeHosts.pg01}`, patient);
  return { site: asRoot(hosts, 'pg01'), fill: { ADDRESS: "$(hostname -I | cut -d' ' -f1)" } };
}

/** Edits the template of app1. @returns a function that puts the old file back */
async function editTemplate(hosts: Hosts, script: string): Promise<() => Promise<string>> {
  const file = places.bouncerTemplate;
  await hosts.check(
    'app1',
    `cp ${file} template && sed -i '${script}' ${file} && systemctl restart pgcm-proxy`,
  );
  return () => hosts.check('app1', `cat template >${file}`);
}

export async function templateSectionDiffers(hosts: Hosts): Promise<Fault> {
  const byHand = await editTemplate(hosts, String.raw`/^\[databases]/a reports = host={{.Host}} dbname=app`);
  return { site: asRoot(hosts, 'pg01', { on: ['app1'] }), byHand };
}

export async function templateSizeDiffers(hosts: Hosts): Promise<Fault> {
  const undo = await editTemplate(hosts, 's/^default_pool_size.*/default_pool_size = 15/');
  return { site: asRoot(hosts, 'pg01'), fill: { VALUE: '20' }, check: undo };
}

export async function templateLacksTls(hosts: Hosts): Promise<Fault> {
  const byHand = await editTemplate(hosts, '/^client_tls_/d');
  // The command stores the value, and then reports the host.
  await hosts.run('pg01', 'pgcm config set client-tls=require --force', patient);
  const check = (): Promise<string> => hosts.check('pg01', 'pgcm config unset client-tls', patient);
  return { site: asRoot(hosts, 'pg01'), byHand, check };
}

const DATA = '/var/lib/postgresql/*/pgcm';
const PROGRAMS = '/usr/lib/postgresql/*/bin';

/** What an update of a package does to each of its files. */
const replace = (file: string): string => `file=$(echo ${file}) && cp $file $file.new && mv $file.new $file`;

/** A unit of its own keeps the server running when the command ends. */
const START_BY_HAND = `systemctl stop pgcm-supervise && cd / &&
  runuser -u postgres -- ${PROGRAMS}/pg_ctl stop -D ${DATA} && rm -f ${DATA}/standby.signal &&
  systemd-run --uid=postgres --property=Type=forking ${PROGRAMS}/pg_ctl start -D ${DATA} -l /dev/null &&
  systemctl start pgcm-supervise`;

/** Only a primary stays as it was started. pgcm restarts such a standby by itself. */
const inMaintenance =
  (command: string) =>
  async (hosts: Hosts): Promise<Fault> => {
    const { primary } = await roles(hosts);
    await hosts.check(primary, `pgcm maintenance on && ${command} && pgcm maintenance off`, patient);
    return { site: asRoot(hosts, primary) };
  };

export const bouncerUpdated = onStandby(`${replace('/usr/sbin/pgbouncer')} && systemctl start pgcm-upkeep`);
export const postgresUpdated = onStandby(replace(`${PROGRAMS}/postgres`));
export const startedByHand = inMaintenance(START_BY_HAND);
export const updatedUnderServer = inMaintenance(`${START_BY_HAND} && ${replace(`${PROGRAMS}/postgres`)}`);

export async function etcdStopped(hosts: Hosts): Promise<Fault> {
  const { primary, sync, survivor } = await roles(hosts);
  for (const host of [sync, survivor]) await hosts.check(host, 'systemctl stop pgcm-etcd');
  return { site: asRoot(hosts, primary, { on: [sync, survivor] }), take: [0] };
}

export async function etcdDataLost(hosts: Hosts): Promise<Fault> {
  const fault = await onStandby(`systemctl stop pgcm-etcd && rm -r ${places.etcdData}/member`)(hosts);
  return { ...fault, take: [-1] };
}

/** One member has a tiny quota for a moment. The alarm that it raises stays. */
export async function etcdFull(hosts: Hosts): Promise<Fault> {
  const { primary, survivor } = await roles(hosts);
  const edit = (script: string): Promise<string> =>
    hosts.check(survivor, `sed -i '${script}' ${places.etcdSettings} && systemctl restart pgcm-etcd`);
  const site = asRoot(hosts, primary);
  await edit('$a ETCD_QUOTA_BACKEND_BYTES=1');
  const isRaised = async (): Promise<boolean> => {
    // Any write raises it, such as this entry in the history.
    await hosts.run(primary, 'pgcm maintenance off');
    return (await site.look()).some(({ text }) => text.includes('NOSPACE'));
  };
  await eventually(isRaised, { limit: 30_000, every: 200 });
  await edit('/^ETCD_QUOTA_BACKEND_BYTES=1$/d');
  return { site };
}

export async function lostHostsReturn(hosts: Hosts): Promise<Fault> {
  const { primary, sync, survivor } = await roles(hosts);
  const lost = [primary, sync];
  await Promise.all(lost.map((name) => hosts.kill(name)));
  await hosts.check(survivor, `pgcm recover --lost ${lost.join()}`, patient);
  await untilWritten(hosts);
  await Promise.all(lost.map((name) => hosts.start(name)));
  const site = asRoot(hosts, survivor, { on: lost });
  const haveReturned = async (): Promise<boolean> =>
    (await site.look()).filter(({ code }) => code === 'lost-host-returned').length === lost.length;
  await eventually(haveReturned, { limit: 90_000, every: 500 });
  return { site, take: [-1] };
}

export async function hostLost(hosts: Hosts): Promise<Fault> {
  const { primary, survivor } = await roles(hosts);
  await hosts.kill(survivor);
  // Until its lease has expired, nobody can call the host lost for good.
  await untilStatus(hosts, primary, /this member is offline/);
  return { site: asRoot(hosts, primary, DRY_RUN) };
}

/** The advice gives the command that prints the join command. The reader runs that one on a new host. */
export async function twoVoters(hosts: Hosts): Promise<Fault> {
  const primary = await primaryOf(hosts);
  // This step may run alone.
  if ((await hosts.run(primary, 'pgcm status')).status === 0) await cures('spare-host-down', hostLost)(hosts);
  await addInstalledHost(hosts, 'pg04', '10.0.0.5');
  const run: AdviceSite['run'] = async ({ command }) => {
    await hosts.check('pg04', await hosts.check(primary, command), patient);
  };
  return { site: { ...asRoot(hosts, primary), run }, take: [0], check: () => untilWell(hosts, 'app1') };
}

export async function appHostGone(hosts: Hosts): Promise<Fault> {
  const primary = await primaryOf(hosts);
  await hosts.off('app1');
  return { site: asRoot(hosts, primary) };
}

export async function explainedPages(hosts: Hosts): Promise<void> {
  const named = placesIn(await hosts.check('app1', `pgcm explain ${paging.join(' ')}`));
  assert.notEqual(named.length, 0);
  for (const [file, some] of Map.groupBy(named, (one) => one.file)) {
    const headings = headingsIn(await hosts.check('app1', `cat ${file}`));
    for (const { heading } of some) assert.ok(headings.includes(heading), `${file}: ${heading}`);
  }
}
