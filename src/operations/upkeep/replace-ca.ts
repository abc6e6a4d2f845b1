import { X509Certificate } from 'node:crypto';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { awaited, type CaChange, type HostReport } from '../../domain/operations/upkeep.js';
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

export interface Replacement {
  readonly system: Pick<System, 'run'>;
  readonly authority: Authority;
  /** The site's own new CA. Without it, pgcm creates one. */
  readonly files: Authority | undefined;
  /** Connects anew, because this host's certificates change meanwhile. */
  readonly withEtcd: <T>(work: (etcd: Etcd) => Promise<T>) => Promise<T>;
  readonly isExternalEtcd: boolean;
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
}

/** Stores the new CA, and shows how the hosts follow. They go on without this command. */
export async function replaceAuthority(given: Replacement): Promise<void> {
  const { system, withEtcd, files, isDryRun, say, signal } = given;
  const own = files && (await readOwnAuthority(files, signal));
  if (own !== undefined) requireOtherKey(own, given.authority);
  const { change, hosts, reports } = await progress(given);
  if (change !== undefined && change.phase !== 'done') {
    if (own !== undefined && own.cert !== change.next)
      throw new PgcmError(
        'refused',
        'an earlier replacement of the CA is not finished, so your files were not used. To watch it, run: pgcm certificates replace-ca',
      );
    say('The CA is already being replaced.');
  } else {
    const silent = hosts.filter((host) => !reports.some(({ name }) => name === host));
    if (silent.length > 0)
      throw new PgcmError(
        'refused',
        `every host must take part, but there is no report from ${silent.join(', ')}. Upgrade pgcm there, and run there: systemctl start pgcm-upkeep. If a host is gone, run: pgcm remove NODE`,
      );
    const kept = reports
      .filter(({ certificates }) => certificates.some(({ kind }) => kind === 'server'))
      .map(({ name }) => name);
    say(
      `pgcm ${isDryRun ? 'would replace' : 'replaces'} the CA on ${hosts.join(', ')}. It restarts etcd, one host at a time, and its own services. Clients notice nothing. It waits for a host that is off.`,
    );
    if (own !== undefined) say(describeAuthority(own));
    if (kept.length > 0)
      say(
        `PostgreSQL on ${kept.join(', ')} has a certificate of your own. pgcm waits in the second step until you have replaced it.`,
      );
    if (isDryRun) return;
    const wanted = await newChange(given.authority, own ?? (await newAuthority(signal)), signal);
    await withEtcd((etcd) =>
      new EtcdCertificateStore(etcd).putCaChange(
        wanted,
        (now) => now === undefined || now.phase === 'done',
        signal,
      ),
    );
  }
  if (isDryRun) return;
  await system.run('systemctl', ['restart', 'pgcm-upkeep']);
  say(
    'Each host begins within 5 minutes, or when you run there: systemctl restart pgcm-upkeep\nIf you end this command, the replacement goes on. To watch it again, repeat the command.\n',
  );
  await watch(given);
  say(
    `\nThe CA is replaced. Give ${places.ca} to the clients that verify certificates, and make a new token for each join.`,
  );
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
  return withEtcd(async (etcd) => ({
    change: await new EtcdCertificateStore(etcd).caChange(signal),
    hosts: await allHosts({ etcd, isExternalEtcd, log }, signal),
    reports: await new EtcdHostReports(etcd).list(signal),
  }));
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
    if (change.phase === 'done') return true;
    tell('phase', `  ${PHASES[change.phase]}`);
    const left = awaited(change, hosts, reports);
    if (left.length > 0) tell('hosts', `       waiting for ${left.join(', ')}`);
    for (const { name, problem } of reports)
      if (left.includes(name) && problem !== '') tell(`host ${name}`, `       ${name}: ${problem}`);
    return false;
  };
  await until(isDone, { what: 'watching the replacement of the CA', every: INTERVAL }, given.signal);
}
