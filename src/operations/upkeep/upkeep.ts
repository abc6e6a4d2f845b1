import { describeError, PgcmError } from '../../domain/errors.js';
import { running, type Operation } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { stageOf, type CaChange, type HostReport } from '../../domain/operations/upkeep.js';
import { follow } from '../../adapters/etcd/client/watch.js';
import { EtcdCertificateStore } from '../../adapters/etcd/stores/hosts/certificate-store.js';
import { EtcdHostReports } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { RecordReader } from '../../adapters/etcd/stores/json-record.js';
import { operationKeys } from '../../adapters/etcd/stores/keys.js';
import { operationRecord } from '../../adapters/etcd/stores/operations/operation-records.js';
import { isAbout, trustsCancelled } from '../../setup/certificates/authority-change.js';
import { reading } from '../../setup/programs/etcd.js';
import { places } from '../../setup/places.js';
import { textKey } from '../../util/crypto/sealed-text.js';
import { keepRepositoryKeys, repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { storedSecrets } from '../../setup/certificates/cluster-secrets.js';
import { siteWish } from '../../setup/certificates/site-certificate.js';
import { installedVersions } from '../../setup/versions.js';
import { keyId } from '../../util/crypto/seal.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { completePhase, type ProcessesAtStage } from './ca-phase.js';
import { certificateEnds, serverCertificate } from './certificate-ends.js';
import { doClusterJobs } from './cluster-jobs.js';
import type { ThisHost } from './this-host.js';
import { endTurn } from './turns.js';
import { oldUnits, restartUnits } from './units.js';
import type { KeyValue } from '../../adapters/etcd/client/kv.js';
import { Advances } from '../../util/time/advances.js';
import { renewNow } from '../../setup/certificates/renew-now.js';
import { BusyError } from '../../domain/operations/jobs.js';

/** While the host has a turn, or the CA is being replaced. */
const BUSY_INTERVAL: Milliseconds = 2_000;
/** While old code waits for `pgcm restart --pending`. The order itself comes through a watch. */
const IDLE_INTERVAL: Milliseconds = 60_000;
const TURN_WAIT: Milliseconds = 120_000;

/** `reconnect` means that the host has other certificates now. */
export type Ending = 'done' | 'reconnect';

/**
 * Reports this host's certificates, versions and old code, and does what needs root for the cluster. It ends when nothing is left
 * to do, so a host has no further daemon. Everything follows from etcd and the host, so it can be killed at any time.
 */
export class Upkeep {
  readonly #host: ThisHost;
  readonly #reports: EtcdHostReports;
  readonly #advances = new Advances();
  readonly #wake = new WakeUp();
  readonly #processes: ProcessesAtStage;
  #operation: Operation | undefined;

  /** @param processes must outlast a new connection to etcd */
  constructor(host: ThisHost, processes: ProcessesAtStage) {
    this.#processes = processes;
    this.#host = host;
    this.#reports = new EtcdHostReports(host.etcd);
  }

  /** @param onReport called when the first report is stored */
  async run(onReport: () => Promise<void>): Promise<Ending> {
    const { kind, isExternalEtcd, system, say, signal } = this.#host;
    const watching = new AbortController();
    let watch: Promise<void> | undefined;
    // Once is enough, because each update of a package starts this service anew.
    const versions = await installedVersions(system, {
      etcd: kind !== 'app' && !isExternalEtcd,
      bouncer: kind !== 'witness',
      postgres: kind === 'database' ? (await storedSecrets(system))?.postgres : undefined,
    });
    let report = await this.#report({ ...(await this.#reports.read(this.#host.name, signal)), versions });
    await onReport();
    // An earlier process may have carried out an order, and ended before its answer.
    this.#see(await this.#host.etcd.getPrefix(operationKeys.operations, signal));
    try {
      for (;;) {
        const change = await this.#caChange();
        const isChanging = change !== undefined && change.phase !== 'done';
        if (isChanging && report.stage !== stageOf(change)) {
          const problem = await this.#attempt(() => completePhase(this.#host, change, this.#processes));
          if (problem !== '' && problem !== report.problem)
            say(`the replacement of the CA waits: ${problem}`);
          report = await this.#report({
            ...report,
            problem,
            stage: problem === '' ? stageOf(change) : report.stage,
          });
          if (problem === '') return 'reconnect';
        }
        if (change !== undefined && (await trustsCancelled(system, change))) await renewNow(system);
        if (!isChanging && report.problem !== '') report = await this.#report({ ...report, problem: '' });
        report = await this.#obey(report);
        const hasTurn = this.#host.kind !== 'app' && (await endTurn(this.#host, this.#advances));
        if (this.#host.kind === 'database') await doClusterJobs(this.#host, change);
        if (!hasTurn && !isChanging && report.old.length === 0) return 'done';
        watch ??= this.#watchOrders(watching.signal);
        const interval = hasTurn || isChanging ? BUSY_INTERVAL : IDLE_INTERVAL;
        if ((await this.#wake.wait(interval, signal)) === 'aborted') return 'done';
        if (interval === IDLE_INTERVAL) report = await this.#report(report);
      }
    } finally {
      watching.abort();
      await watch;
    }
  }

  async #caChange(): Promise<CaChange | undefined> {
    const { etcd, system, signal } = this.#host;
    const change = await new EtcdCertificateStore(etcd).caChange(signal);
    return change !== undefined && isAbout(change, await system.read(places.cert)) ? change : undefined;
  }

  /** Looks at the host, and stores what it finds. */
  async #report(known: Partial<HostReport> | undefined): Promise<HostReport> {
    const { name, kind, system, say, signal } = this.#host;
    if (kind === 'database') await keepRepositoryKeys(system);
    const server = await serverCertificate(this.#host).catch((error: unknown) => {
      say(`cannot read PostgreSQL's certificate: ${describeError(error)}`);
      return undefined;
    });
    const site = await siteWish(system, signal);
    const report = {
      stage: '',
      problem: '',
      ...known,
      name,
      shutDown: undefined,
      certificates: await certificateEnds(system, server),
      clientTlsProblem: site.kind === 'unusable' ? site.problem : undefined,
      old: await oldUnits(system),
      keys: (await repositoryKeys()).flatMap((key) => [key, textKey(key)]).map(keyId),
    };
    await this.#reports.put(report, signal);
    return report;
  }

  get #order(): string | undefined {
    if (this.#operation?.kind !== 'restart') return undefined;
    return this.#operation.orders.find(
      ({ kind, member }) => kind === 'restart-services' && member === this.#host.name,
    )?.id;
  }

  async #obey(report: HostReport): Promise<HostReport> {
    const order = this.#order;
    if (order === undefined || order === report.answer?.order) return report;
    const isForced = this.#operation?.isForced === true;
    const units = await oldUnits(this.#host.system);
    const problem = await this.#attempt(() => restartUnits(this.#host, units, isForced, TURN_WAIT));
    return this.#report({ ...report, answer: { order, problem } });
  }

  #watchOrders(signal: AbortSignal): Promise<void> {
    const { etcd, log } = this.#host;
    const options = { ...reading, log, range: { prefix: operationKeys.operations } };
    return follow(etcd, options, (found) => this.#see(found), signal);
  }

  #see({ kvs }: { readonly kvs: readonly KeyValue[] }): void {
    this.#operation = running(new RecordReader(operationRecord, operationKeys.operations).read(kvs).values);
    if (this.#order !== undefined) this.#wake.now();
  }

  async #attempt(work: () => Promise<string>): Promise<string> {
    try {
      return await work();
    } catch (error) {
      if (!(error instanceof PgcmError) || this.#host.signal.aborted) throw error;
      return error instanceof BusyError
        ? `another job must end first: ${error.job.text}`
        : describeError(error);
    }
  }
}
