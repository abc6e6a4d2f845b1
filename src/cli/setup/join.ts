import { PgcmError } from '../../domain/errors.js';
import { addressesOf } from '../../setup/host.js';
import { describeListening, listenOption } from './listen.js';
import { silentLog } from '../../domain/log.js';
import { connectionString } from '../../setup/programs/database-host.js';
import { requirePackage } from '../../setup/installation.js';
import { appSteps, databaseSteps } from '../../setup/join/join.js';
import { places } from '../../setup/places.js';
import { describeSilence } from '../../setup/silence.js';
import { System } from '../../setup/system.js';
import { parseToken } from '../../setup/join/tokens.js';
import { witnessSteps } from '../../setup/join/witness.js';
import type { Command, CommandOutput } from '../context.js';
import { printResult, textOutput } from './results.js';
import { externalEtcd, howToConnect, requireRoot, thisHost, runOrPlan } from './setup.js';
import { joinVip } from './vip.js';
import { requireVersions } from '../../setup/versions.js';
import { unreadableEtcdFiles } from '../../setup/preconditions/files.js';
import { refuseFor } from '../../setup/takeover/obstacles.js';
import { siteCertificateSteps } from './site-certificate.js';
import { requireNoFollower } from '../../setup/init/follower.js';
import { correctionSteps } from '../../setup/init/correction.js';
import { checkAddress } from '../../setup/init/given-address.js';
import type { InitOptions } from '../../setup/init/init-options.js';

export const run: Command<'join'> = async (context) => {
  const [{ config, signal }, stdout] = [context, textOutput(context)];
  requireRoot('join');
  const { via, app, witness, token } = config;
  if (app && witness) throw new PgcmError('usage', 'a host is either an application host or a witness');
  if (witness && config.listen.length > 0)
    throw new PgcmError('usage', 'a witness serves no clients. Leave out --listen');
  if (witness && config['client-tls-cert'] !== '')
    throw new PgcmError(
      'usage',
      'a witness serves no clients. Leave out --client-tls-cert and --client-tls-key',
    );
  if (via === '' || token === '') {
    const what = via === '' ? 'the name of a database host' : 'the token';
    const advice = 'Run `pgcm token` on a database host. It prints the whole command';
    throw new PgcmError('usage', `${what} is missing. ${advice}`);
  }
  const [address] = await addressesOf(via).catch((cause: unknown) => {
    throw new PgcmError(
      'usage',
      `cannot find a host with the name ${via}. Check the name, or use its IP address`,
      { cause },
    );
  });
  const found = await thisHost(config, address);
  // Nobody connects to an application host at this address.
  const { host, warning } =
    app || config['member-address'] === ''
      ? { host: found, warning: '' }
      : await checkAddress(found, witness);
  context.stderr.write(warning);
  const system = new System(signal);
  await requirePackage(system, 'join');
  if (await system.exists(places.movingIn)) {
    const advice = 'Use `pgcm move-in` instead of `pgcm join`, with the same host and token';
    throw new PgcmError(
      'refused',
      `${host.name} takes part in a move from another cluster manager. ${advice}`,
    );
  }
  // This is the last systemd unit that `pgcm join` enables. If it is enabled, this host has already joined.
  const last = app || witness ? 'pgcm-renew.timer' : 'pgcm-join.socket';
  const isOtherKind = !witness && (await system.exists(places.witness));
  if (isOtherKind || (await system.succeeds('systemctl', ['is-enabled', '--quiet', last]))) {
    // The step for the certificate comes after that unit, and may have failed.
    const rest =
      context.flags?.has('client-tls-cert') === true && !isOtherKind
        ? 'To give it your certificate, run `pgcm certificates clients` with the same --client-tls-cert and --client-tls-key. '
        : '';
    throw new PgcmError(
      'refused',
      `${host.name} already belongs to a cluster. ${rest}To leave this cluster, run: pgcm leave`,
    );
  }
  await requireNoFollower(system);
  const access = { externalEtcd: externalEtcd(config), log: silentLog };
  const programs = { etcd: !app && access.externalEtcd === undefined, bouncer: !witness };
  stdout.write(await requireVersions(system, programs, 'existing'));
  const listen = await listenOption(config.listen, system, signal);
  const warn = (text: string): void => context.stderr.write(`\nWarning: ${text}\n`);
  const given = { via, token: parseToken(token), host, system, signal, listen, warn, ...access };
  if (!witness) refuseFor(await unreadableEtcdFiles(given, app ? 'app' : 'database'));
  let survival = '';
  const joining = app
    ? appSteps(given)
    : [
        ...(await correctionSteps(given, 'join')),
        ...(witness ? witnessSteps : databaseSteps)(given, (text) => (survival += text)),
      ];
  const steps = [...joining, ...(await siteCertificateSteps(config, system, signal))];
  stdout.write(`${host.name} (${host.address}) is joining the cluster of ${via}.\n\n`);
  const hasRun = await runOrPlan(steps, config['dry-run'], stdout);
  if (hasRun && witness) stdout.write(`\n${host.name} is a witness of the cluster now. ${survival}\n`);
  else if (hasRun) await welcome(given, app ? undefined : survival, stdout);
  const kind = app ? 'app' : witness ? 'witness' : 'database';
  printResult(context, { result: hasRun ? 'done' : 'planned', ...host, kind }, steps);
  return 0;
};

/** @param survival undefined on an application host */
async function welcome(
  given: InitOptions,
  survival: string | undefined,
  stdout: CommandOutput,
): Promise<void> {
  const { host, system, listen, signal } = given;
  stdout.write(await joinVip(host, system, signal));
  stdout.write(`
${host.name} belongs to the cluster now.

Connect:           psql '${connectionString('localhost')}'
`);
  if (survival !== undefined) {
    stdout.write(`Show the cluster:  pgcm status
Move the primary:  pgcm failover
Add a host:        pgcm token

${survival}

${await describeSilence(host.name, signal)}`);
  }
  stdout.write(`\n${await howToConnect(system, signal)}`);
  if (listen !== undefined) stdout.write(`\n${await describeListening(system, signal)}`);
}
