import { X509Certificate } from 'node:crypto';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import {
  awaited,
  type CaChange,
  type HostReport,
  cancelled,
  wasCancelled,
} from '../../domain/operations/upkeep.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdCertificateStore } from '../../adapters/etcd/stores/hosts/certificate-store.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { newChange } from '../../setup/certificates/authority-change.js';
import { newAuthority, signerIn, type Authority } from '../../setup/certificates/certificates.js';
import { places } from '../../setup/places.js';
import type { System } from '../../setup/system.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { until } from '../../util/time/until.js';
import { allHosts } from './cluster-jobs.js';
import { describeAuthority, readOwnAuthority } from './own-authority.js';
import { jobGate } from '../../adapters/etcd/stores/operations/job-gate.js';
import { BusyError, CA_JOB } from '../../domain/operations/jobs.js';
import type { Outcome } from '../../domain/operations/operation.js';
import type { LostHost } from '../../domain/replication/recovery.js';
import { lostHostsAtRisk } from './lost-hosts.js';
import { awaitJobs } from '../../setup/await-jobs.js';

export interface Replacement {
  readonly system: Pick<System, 'run'>;
  readonly authority: Authority;
  /** The site's own new CA. Without it, pgcm creates one. */
  readonly files: Authority | undefined;
  /** Connects anew, because this host's certificates change meanwhile. */
  readonly withEtcd: <T>(work: (etcd: Etcd) => Promise<T>) => Promise<T>;
  readonly isExternalEtcd: boolean;
  readonly masterKey: string;
  /** Gives up the hosts that a recovery has declared lost. */
  readonly isForced: boolean;
  readonly isDryRun: boolean;
  readonly log: Log;
  readonly say: (text: string) => void;
  readonly signal: AbortSignal;
}

const INTERVAL: Milliseconds = 2_000;

const PHASES = {
  trust: '1/3  every host trusts both CAs',
  issue: '2/3  every host gets a certificate from the new CA',
  retire: '3/3  every host trusts only the new CA',
} as const;

interface Progress {
  readonly change: CaChange | undefined;
  readonly hosts: readonly string[];
  readonly reports: readonly HostReport[];
  readonly lost: readonly LostHost[];
}

/** Stores the new CA, and shows how the hosts follow. They go on without this command. */
export async function replaceAuthority(given: Replacement): Promise<void> {
  const { system, withEtcd, masterKey, files, isDryRun, say, signal } = given;
  const own = files && (await readOwnAuthority(files, signal));
  if (own !== undefined) requireOtherKey(own, given.authority);
  const { change, hosts, reports, lost } = await progress(given);
  if (!given.isForced) requireNoneLost(lost);
  const givenUp = [...lost.map(({ host }) => host), ...(change?.givenUp ?? [])];
  if (change !== undefined && change.phase !== 'done') {
    requireSameAuthority(change, own);
    say('The CA is already being replaced.');
    if (lost.length > 0 && !isDryRun)
      await withEtcd((etcd) =>
        new EtcdCertificateStore(etcd).updateCaChange((now) => now && { ...now, givenUp }, signal),
      );
  } else {
    try {
      await withEtcd((etcd) => jobGate({ etcd, masterKey }, CA_JOB)(signal));
    } catch (error) {
      if (!(error instanceof BusyError) || error.job.kind !== 'join') throw error;
      if (!isDryRun) {
        await withEtcd((etcd) => awaitJobs({ ...given, etcd }, CA_JOB));
        return replaceAuthority(given);
      }
    }
    const silent = hosts.filter((host) => !reports.some(({ name }) => name === host));
    if (silent.length > 0)
      throw new PgcmError(
        'refused',
        `every host must take part, but there is no report from ${silent.join(', ')}. Upgrade pgcm there, and run there: systemctl start pgcm-upkeep. If a host is gone, run: pgcm remove NODE`,
      );
    const leftOut = reports.flatMap(({ name, shutDown }) => (shutDown && hosts.includes(name) ? name : []));
    const kept = reports
      .filter(({ certificates }) => certificates.some(({ kind }) => kind === 'server'))
      .map(({ name }) => name);
    say(
      `pgcm ${isDryRun ? 'would replace' : 'replaces'} the CA on ${hosts.filter((host) => !leftOut.includes(host)).join(', ')}. It restarts etcd, one host at a time, and its own services. Clients notice nothing. It waits for a host that is off.`,
    );
    if (leftOut.length > 0)
      say(
        `But it leaves out the application hosts that were shut down: ${leftOut.join(', ')}. Unless they start during the first step, they must join again.`,
      );
    if (own !== undefined) say(describeAuthority(own));
    if (kept.length > 0)
      say(
        `PostgreSQL on ${kept.join(', ')} has a certificate of your own. pgcm waits in the second step until you have replaced it.`,
      );
    if (isDryRun) return;
    const wanted = await newChange(given.authority, own ?? (await newAuthority(signal)), signal);
    await withEtcd((etcd) =>
      new EtcdCertificateStore(etcd).updateCaChange(
        (now) => {
          if (now === undefined || now.phase === 'done') return { ...wanted, givenUp, leftOut };
          requireSameAuthority(now, own);
          return undefined;
        },
        signal,
        jobGate({ etcd, masterKey }, CA_JOB),
      ),
    );
  }
  if (isDryRun) return;
  await system.run('systemctl', ['restart', 'pgcm-upkeep']);
  say(
    'Each host begins within 5 minutes, or when you run there: systemctl restart pgcm-upkeep\nIf you interrupt this command, the replacement goes on. To watch it again, repeat the command. To cancel it in its first step: pgcm cancel replace-ca\n',
  );
  await watch(given);
  say(
    `\nThe CA is replaced. Give ${places.ca} to the clients that verify certificates, and make a new token for each join.`,
  );
}

function requireSameAuthority(change: CaChange, own: Authority | undefined): void {
  if (own !== undefined && own.cert !== change.next)
    throw new PgcmError(
      'refused',
      'an earlier replacement of the CA is not finished, so your files were not used. To watch it, run: pgcm certificates replace-ca',
    );
}

function requireNoneLost(lost: readonly LostHost[]): void {
  if (lost.length === 0) return;
  throw new PgcmError(
    'refused',
    `the cluster was recovered without ${[...new Set(lost.map(({ name }) => name))].join(', ')}. With a new CA, it cannot stop such a host when it returns, ` +
      'so that host could accept writes as a second primary. If it is back, first run there: pgcm rejoin. If no client can ever reach it again, add --force',
  );
}

/** Ends a replacement, as long as no host can have a certificate from the new CA. */
export async function cancelReplacement(
  etcd: Etcd,
  system: Pick<System, 'read'>,
  signal: AbortSignal,
): Promise<Outcome> {
  if ((await system.read(places.caKey)) === undefined)
    return { result: 'refused', message: 'run this command on a database host' };
  const [store, bridge] = [new EtcdCertificateStore(etcd), (await system.read(places.bridge)) ?? ''];
  await store.updateCaChange((now) => (now?.phase === 'trust' ? cancelled(now, bridge) : undefined), signal);
  const change = await store.caChange(signal);
  if (change !== undefined && wasCancelled(change)) {
    const message = `the cluster keeps its CA. Each host takes the new one out of ${places.ca}. A service that has loaded it may trust it until its next restart`;
    return { result: 'cancelled', message };
  }
  const message =
    'it is too late, because the hosts have begun to get certificates from the new CA. To see what the replacement waits for, run: pgcm certificates replace-ca. If a host is gone for good, run: pgcm remove NODE';
  return { result: 'refused', message };
}

/** A host would sign with the new name at once, before the others trust it. */
function requireOtherKey(next: Authority, former: Authority): void {
  const [one, other] = [new X509Certificate(signerIn(next)), new X509Certificate(signerIn(former))];
  if (one.publicKey.equals(other.publicKey) && one.subject !== other.subject)
    throw new PgcmError(
      'usage',
      'the new CA has the key of the present one, but another name. Give it a new key',
    );
}

function progress({ withEtcd, isExternalEtcd, log, signal }: Replacement): Promise<Progress> {
  return withEtcd(async (etcd) => {
    const change = await new EtcdCertificateStore(etcd).caChange(signal);
    return {
      change,
      hosts: await allHosts({ etcd, isExternalEtcd, log }, signal),
      reports: await new EtcdHostReports(etcd).list(signal),
      lost: await lostHostsAtRisk({ etcd, log, signal }, change),
    };
  });
}

async function watch(given: Replacement): Promise<void> {
  const said = new LogOnce();
  const tell = (topic: string, text: string): void => {
    if (said.isNew(topic, text)) given.say(text);
  };
  const isDone = async (): Promise<boolean> => {
    const found = await progress(given).catch((error: unknown) => {
      if (!(error instanceof PgcmError) || given.signal.aborted) throw error;
      tell('etcd', `       etcd does not answer at the moment: ${describeError(error)}`);
      return undefined;
    });
    if (found === undefined) return false;
    const { change, hosts, reports } = found;
    if (change === undefined)
      throw new PgcmError('conflict', 'etcd has lost the new CA. Run the command again');
    if (wasCancelled(change))
      throw new PgcmError('conflict', 'the replacement was cancelled, and the cluster keeps its CA');
    if (change.phase === 'done') return true;
    requireNoneLost(found.lost);
    tell('phase', `  ${PHASES[change.phase]}`);
    const left = awaited(change, hosts, reports);
    if (left.length > 0) tell('hosts', `       waiting for ${left.join(', ')}`);
    for (const { name, problem } of reports)
      if (left.includes(name) && problem !== '') tell(`host ${name}`, `       ${name}: ${problem}`);
    return false;
  };
  await until(isDone, { what: 'watching the replacement of the CA', every: INTERVAL }, given.signal);
}
