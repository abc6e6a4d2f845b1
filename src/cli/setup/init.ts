import { loadConfig } from '../../config/load.js';
import { covers } from '../../adapters/pgbouncer/listen-addr.js';
import { chooseAddress } from '../../setup/init/address-choice.js';
import { askBriefly } from '../confirm.js';
import { describeListening, listenOption } from './listen.js';
import type { ConfigOf } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { oneLine } from '../../domain/one-line.js';
import { readSecrets } from '../../setup/certificates/cluster-secrets.js';
import { connectionString } from '../../setup/programs/database-host.js';
import { examine } from '../../setup/init/existing.js';
import { initSteps } from '../../setup/init/init.js';
import type { FromBackup } from '../../setup/init/init-options.js';
import { requirePackage } from '../../setup/installation.js';
import { passwordNews } from '../../setup/init/kit-passwords.js';
import { md5Warning } from '../../setup/init/md5-roles.js';
import { places } from '../../setup/places.js';
import { isFromBackup, restoreNotes } from '../../setup/init/restored.js';
import { requireSameNamespace } from '../../setup/join/shared-etcd.js';
import { runSteps } from '../../setup/steps.js';
import { System } from '../../setup/system.js';
import { describeCaveats } from '../../setup/takeover/caveats.js';
import { describeChanges } from '../../setup/takeover/changes.js';
import { refreshClone, wantsRefresh } from '../backup/refresh-clone.js';
import { kitText } from '../backup/kit.js';
import { requireWholeSource, sourceKit } from '../backup/source.js';
import { firstTarget, targetInWords } from '../backup/target.js';
import type { Command, CommandContext, CommandOutput } from '../context.js';
import { AS_REPLAYED, describeTarget } from '../../domain/backup/restore-target.js';
import type { TokenKind } from '../../setup/join/tokens.js';
import { invite, printResult, textOutput, type Invitation } from './results.js';
import { etcdFlags, newToken, externalEtcd, howToConnect, requireRoot, showPlan, thisHost } from './setup.js';
import { siteCertificateSteps } from './site-certificate.js';
import { chosenPlace } from './chosen-place.js';
import { vipSteps } from './vip.js';
import { unreadableEtcdFiles } from '../../setup/preconditions/files.js';
import { refuseFor } from '../../setup/takeover/obstacles.js';
import { isFollower, requireNoFollower } from '../../setup/init/follower.js';
import { initFollower, requireFittingFlags } from '../backup/init-follower.js';
import { keepFinishedHost } from '../../setup/init/correction.js';
import { checkAddress } from '../../setup/init/given-address.js';
import type { Host } from '../../setup/host.js';

export const run: Command<'init'> = async (context) => {
  const [{ config, flags, signal }, stdout] = [context, textOutput(context)];
  const follows = config.follow && flags?.has('follow') === true;
  requireFittingFlags(follows, flags);
  requireRoot('init');
  const system = new System(signal);
  await requirePackage(system, 'init');
  if (wantsRefresh(context)) return refreshClone(context, system);
  const host = follows ? await thisHost(config) : await firstHost(context, system);
  const isFlag = flags?.has('vip') === true;
  const last = [
    ...(await siteCertificateSteps(config, system, signal)),
    ...(await vipSteps(config.vip, { isFlag, host, system }, signal)),
  ];
  requireWholeSource(config, flags);
  const backup = await fromBackup({ ...config, follow: follows }, system, stdout);
  const addresses =
    config.listen.length > 0 && config.vip !== ''
      ? [...config.listen, host.address, config.vip]
      : config.listen;
  const listen = await listenOption(addresses, system, signal);
  const postgresVersion = config['postgres-version'] || undefined;
  const given = {
    host,
    system,
    log: silentLog,
    signal,
    externalEtcd: externalEtcd(config),
    backup,
    listen,
    postgresVersion,
    chosen: await chosenPlace(context, system),
    warn: (text: string) => context.stderr.write(`Warning: ${text}\n`),
  };
  if (backup === undefined) await requireNoFollower(system);
  else if (follows) return initFollower(context, given, backup);
  if (flags?.has('cluster') === true) await requireNoOtherCluster(system, config['etcd-namespace'], signal);
  const mayReplaceCertificate = config['replace-certificate'];
  const data = config.existing || (backup === undefined ? await unfinishedTakeover(system) : '');
  const examined = data === '' ? undefined : await examine(system, data, { host, mayReplaceCertificate });
  let settings = '';
  const steps = [...(await initSteps(given, examined, (text) => (settings += `${text}\n`))), ...last];
  refuseFor(await unreadableEtcdFiles(given, 'database'));
  stdout.write(
    `pgcm will create a PostgreSQL cluster. ${host.name} (${host.address}) is its first host.\n\n${settings}`,
  );
  let warnings = '';
  if (examined !== undefined) {
    const { existing } = examined;
    warnings = (await describeCaveats(system, existing, host)) + (await md5Warning(system, existing.place));
    stdout.write(await describeChanges(system, examined, given.externalEtcd === undefined));
  }
  if (config['dry-run']) {
    showPlan(steps, stdout);
    stdout.write(warnings);
    printResult(context, { result: 'planned', ...host, kind: 'database' }, steps);
    return 0;
  }
  if (
    backup !== undefined &&
    (await system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-supervise']))
  )
    warnings += `\nWarning: nothing was restored now, because ${host.name} had its data already. For other data, ${backup.isClone ? 'add --discard-data' : 'use a new host'}.\n`;
  await runSteps(steps, stdout);
  const { notes, login } = await passwordNews(system, backup);
  for (const note of [...(await restoreNotes(system)), ...notes]) warnings += `\nNote: ${oneLine(note)}\n`;
  const inviteOne = (kind: TokenKind, hosts: number): Promise<Invitation> =>
    invite(
      { kind, via: host.address, hosts },
      (more) => newToken(system, more),
      etcdFlags(given.externalEtcd?.settings ?? {}),
    );
  const tokens = { database: await inviteOne('database', 2), app: await inviteOne('app', 1) };
  const reached =
    listen === undefined || covers(addresses.join(), host.address) ? host.address : addresses[0];
  const ownLogins = `host ${reached}, port 6432, with your own roles and passwords`;
  const connect =
    (await readSecrets(system))?.takeover?.createsApp === false
      ? `Connect:           ${ownLogins}`
      : login !== undefined
        ? `Connect:           ${login}\nOther clients:     ${ownLogins}`
        : `Connect:           psql '${connectionString('localhost')}'
Other clients:     host ${reached}, port 6432. The password of the role "app" is in ${places.appPassfile}`;
  stdout.write(`
The cluster is up. Add two more hosts, so that it survives the loss of a host. On each new host, install pgcm and run:
  ${tokens.database.command}
The third host can be a small one without data: add --witness there.

On a host with an application, run:
  ${tokens.app.command}

Keep the first token off application hosts: it gives full control of the cluster.
It admits two hosts, and the second token one, within an hour. For further hosts, run: pgcm token, or: pgcm token --app

${connect}
Show the cluster:  pgcm status
Move the primary:  pgcm failover

${await howToConnect(system, signal)}${listen ? `\n${await describeListening(system, signal)}` : ''}${warnings}`);
  printResult(context, { result: 'done', ...host, kind: 'database' }, steps, tokens);
  return 0;
};

async function firstHost(context: CommandContext<'init'>, system: System): Promise<Host> {
  const { config, stderr, signal } = context;
  const found = await thisHost(config);
  const wanted =
    config['member-address'] === ''
      ? await chooseAddress(found, (question) => askBriefly(question, context))
      : await checkAddress(found);
  const { host, warning } = await keepFinishedHost(system, wanted.host, signal);
  stderr.write(warning || wanted.warning);
  return host;
}

async function fromBackup(
  config: ConfigOf<'init'>,
  system: System,
  stdout: CommandOutput,
): Promise<FromBackup | undefined> {
  const { 'from-backup': path, to, force, existing, clone, follow } = config;
  if (path === '' && to === '') return undefined;
  if (path === '' || existing !== '')
    throw new PgcmError('usage', 'usage: pgcm init --from-backup KIT [--to TIME], without --existing');
  const target = firstTarget(to);
  if (target.kind === 'time') stdout.write(`The target is ${targetInWords(target)}.\n`);
  // `pgcm create` runs later, when "10 minutes ago" would be another time.
  const fixed = target.kind === 'time' ? describeTarget(target) : to;
  const kit = await sourceKit(config);
  // A takeover finds out later whether it can write there. Its notes say so, also in a second run.
  const isForBackups = !clone && !follow && !(await isFollower(system)) && !(await isFromBackup(system));
  stdout.write(
    `The data comes from ${oneLine(kit.policy.location)}${isForBackups ? ', and new backups go there' : ''}.\n`,
  );
  if (config.repository !== '' && !clone && !follow)
    stdout.write('Afterwards, save a new recovery kit: pgcm backup kit > pgcm-kit.json\n');
  return {
    kit: kitText(kit),
    secrets: kit.secrets,
    isClone: clone,
    endsEarly: target.kind !== 'end' || to === AS_REPLAYED,
    flags: [`--to=${fixed}`, `--force=${force}`, `--clone=${clone}`, '--repository='],
  };
}

/** A second run keeps the configuration file of the first, so it cannot choose another cluster. */
async function requireNoOtherCluster(system: System, namespace: string, signal: AbortSignal): Promise<void> {
  if ((await readSecrets(system)) === undefined) return;
  const request = { command: undefined, flags: new Map(), env: {}, problems: [], signal };
  requireSameNamespace(namespace, (await loadConfig(request)).config['etcd-namespace'], 'this host');
}

/** The data directory of an interrupted takeover, or ''. It continues even if the second run lacks --existing. */
async function unfinishedTakeover(system: System): Promise<string> {
  const secrets = await readSecrets(system);
  if (secrets?.takeover === undefined) return '';
  const isDone = await system.succeeds('systemctl', ['is-enabled', '--quiet', 'pgcm-join.socket']);
  return isDone ? '' : secrets.place.dataDirectory;
}
