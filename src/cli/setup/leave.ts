import { hasCode } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { commonNameOf } from '../../setup/certificates/certificates.js';
import { isAppIdentity, isNamed, nameIn } from '../../setup/join/app-names.js';
import { certificatesOfPem } from '../../util/crypto/chains.js';
import { currentSecrets } from '../../setup/follow-version.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import { handBackSteps, isLastHost, type HandBack } from '../../setup/hand-back/steps.js';
import { leaveSteps, wasRemoved } from '../../setup/leave/leave.js';
import { places } from '../../setup/places.js';
import { runSteps } from '../../setup/steps.js';
import { System } from '../../setup/system.js';
import { witnessLeaveSteps } from '../../setup/join/witness.js';
import type { Command, CommandOutput } from '../context.js';
import { openEtcd } from '../../daemons/parts.js';
import { memberName } from '../../daemons/supervise/this-member.js';
import { requireRoot, showPlan, runOrPlan } from './setup.js';
import { awaitJobs, jobWaiter, leaveInTurn } from '../../setup/await-jobs.js';
import { isFollower, endFollower } from '../../setup/init/follower.js';
import { FollowerFiles } from '../../operations/follower/files.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import { removeConfig } from '../../adapters/pgbackrest/pgbackrest-config.js';
import { statePath } from '../../util/files/state-paths.js';
import { keptProblem, farewellWarning } from '../../domain/replication/lost-wal.js';
import { keptCommitsFile } from '../../operations/recovery/own-wal.js';
import { platform } from '../../util/this-platform.js';

export const run: Command<'leave'> = async ({ config, signal, stdout }) => {
  requireRoot('leave');
  const system = new System(signal);
  if (await isFollower(system)) return leaveFollower(system, config['dry-run'], stdout);
  const name = await joinedName(system, memberName(config));
  const kept = keptProblem(await keptCommitsFile({ stateDirectory: places.state, member: name }).read());
  if (kept !== undefined) stdout.write(`${farewellWarning(kept.text)}\n\n`);
  const etcd = await openEtcd(config, silentLog);
  const isExternalEtcd = externalEtcdSettings(config) !== undefined;
  const data = config['postgres-data-dir'];
  const isWitness = await system.exists(places.witness);
  const given = { name, etcd, isExternalEtcd, log: silentLog, signal };
  const waiter = jobWaiter(etcd, config['etcd-postgres-master-key'], stdout, signal);
  const job = { kind: isWitness ? 'etcd-change' : 'leave', host: name } as const;
  try {
    const secrets = await currentSecrets(system);
    const isLast = await isLastHost(given, system).catch((error: unknown) => {
      // A plan needs no etcd.
      if (config['dry-run'] && hasCode(error, 'unavailable', 'timed-out')) return false;
      throw error;
    });
    if (secrets !== undefined && isLast) {
      if (!config['dry-run']) await awaitJobs(waiter, job);
      const routeKey = config['etcd-postgres-master-key'];
      await handBack({ ...given, system, secrets, routeKey }, config['dry-run'], stdout);
      return 0;
    }
    const steps = isWitness ? witnessLeaveSteps(given, system) : leaveSteps(given, data, system);
    if (config['dry-run']) {
      stdout.write(`pgcm would remove ${name} from the cluster:\n\n`);
      showPlan(steps, stdout);
      return 0;
    }
    // No job depends on an application host, or on a removed one.
    const isNeeded = isWitness || (data !== '' && !(await wasRemoved(given, system)));
    await (isNeeded ? leaveInTurn(waiter, job, () => runSteps(steps, stdout)) : runSteps(steps, stdout));
  } finally {
    etcd.close();
  }
  const revoke = ` To revoke the certificate of ${name}, and to free its name, run this on a database host: pgcm remove ${name}`;
  const rest = isWitness
    ? ''
    : data === ''
      ? revoke
      : ` The data of ${name} is still in ${data}. It gets no more changes, and nothing starts it. ${kept === undefined ? 'Delete it, or join again.' : farewellWarning(kept.text)}`;
  stdout.write(`\n${name} no longer belongs to the cluster.${rest}\n`);
  return 0;
};

/** An application host has no member-name, and its host name may have changed since it joined. */
async function joinedName(system: System, present: string): Promise<string> {
  const [cert] = certificatesOfPem(await system.read(places.cert));
  const identity = cert === undefined ? '' : commonNameOf(cert.toString());
  return isAppIdentity(identity) && !isNamed(identity, present) ? nameIn(identity) : present;
}

async function handBack(
  given: Omit<HandBack, 'note'>,
  isDryRun: boolean,
  stdout: CommandOutput,
): Promise<void> {
  const notes: string[] = [];
  const steps = handBackSteps({ ...given, note: (text) => notes.push(`${text}\n`) });
  // package/prerm looks for the beginning of this text.
  stdout.write(
    `This is the last database host, so the cluster ends. PostgreSQL on ${given.name} restarts once, under ${platform.postgresService}.\n\n`,
  );
  try {
    if (!(await runOrPlan(steps, isDryRun, stdout))) return;
  } finally {
    if (notes.length > 0) stdout.write(`\n${notes.join('')}`);
  }
  stdout.write(
    `\nThe database is writable, and no longer needs pgcm. To remove the package: ${platform.commands.removePgcm}\n`,
  );
}

async function leaveFollower(system: System, isDryRun: boolean, stdout: CommandOutput): Promise<number> {
  const record = await new FollowerFiles(places.state).record().catch(() => undefined);
  const end = async (): Promise<void> => {
    await endFollower(system);
    // A takeover that has failed leaves them there too.
    await removeConfig(statePath(places.state, 'pgbackrest.conf'));
  };
  const steps = [{ what: "end the follower, and delete the repository's keys", run: end }];
  await runOrPlan(steps, isDryRun, stdout);
  if (record !== undefined) stdout.write(`\nThe data stays in ${await sideFolder(record, 'follow')}.\n`);
  return 0;
}
