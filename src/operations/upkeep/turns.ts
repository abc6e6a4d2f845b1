import { describeError, PgcmError } from '../../domain/errors.js';
import { memberIn } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdCoordinationStore } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdTurnStore } from '../../adapters/etcd/stores/hosts/turn-store.js';
import { reading } from '../../setup/programs/etcd.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { until } from '../../util/time/until.js';
import { ownMemberWorks } from './etcd-health.js';
import type { ThisHost } from './this-host.js';
import type { Advances } from '../../util/time/advances.js';
import { jobGate } from '../../adapters/etcd/stores/operations/job-gate.js';
import { BusyError, turnJob } from '../../domain/operations/jobs.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import { monotonic } from '../../util/time/clock.js';
import { TURN_LIMIT } from '../../domain/operations/upkeep.js';

/** Hosts go down on purpose one at a time. A turn ends when its host works again, or after TURN_LIMIT without progress. */

const INTERVAL: Milliseconds = 1_000;

/** An election, or the reboot of a host, silences etcd only for a moment. */
const MOST_FAILURES = 5;

type Taker = Pick<ThisHost, 'name' | 'etcd' | 'masterKey' | 'say' | 'signal'>;

/** Takes nothing. @throws BusyError if this host could not take its turn now */
export async function requireFreeTurn(host: Taker): Promise<void> {
  await jobGate(host, turnJob({ host: host.name, what: '' }))(host.signal);
}

/**
 * @param what such as `reboots`
 * @throws PgcmError `timed-out` if the turn has not come, or an error of etcd
 */
export async function takeTurn(
  host: Taker,
  what: string,
  limit: Milliseconds,
  kind: 'turn' | 'overdue-turn' = 'turn',
): Promise<void> {
  const { name, etcd, say, signal } = host;
  const [store, said, turn] = [new EtcdTurnStore(etcd), new LogOnce(), { host: name, what }];
  let [waitsFor, failures] = ['', 0];
  const isMine = async (): Promise<boolean> => {
    try {
      const other = await store.take(turn, TURN_LIMIT, signal, jobGate(host, { ...turnJob(turn), kind }));
      if (other === undefined) return true;
      [waitsFor, failures] = [turnJob(other).text, 0];
    } catch (error) {
      if (error instanceof BusyError) [waitsFor, failures] = [error.job.text, 0];
      else if (++failures >= MOST_FAILURES) throw error;
      else waitsFor = `etcd does not answer (${describeError(error)})`;
    }
    if (said.isNew('turn', waitsFor)) say(`waiting, because ${waitsFor}`);
    return false;
  };
  if (await until(isMine, { what: 'waiting for a turn', every: INTERVAL, limit }, signal)) return;
  throw new PgcmError('timed-out', `${name} has not got its turn, because ${waitsFor}. See: pgcm status`);
}

/**
 * A reboot goes on in any case. In the second half of its time, it no longer waits for long jobs. Otherwise all hosts
 * that wait for such a job would go down together.
 */
export async function takeTurnToReboot(host: Taker, limit: Milliseconds): Promise<void> {
  const began = monotonic();
  try {
    await takeTurn(host, 'reboots', limit / 2);
  } catch (error) {
    if (monotonic() - began < limit / 2) throw error;
    await takeTurn(host, 'reboots', limit / 2, 'overdue-turn');
  }
}

/** Runs restarts of services in this host's turn. An application host has neither a vote nor a member, and takes none. */
export async function inTurn<T>(host: ThisHost, limit: Milliseconds, restart: () => Promise<T>): Promise<T> {
  const { name, kind, etcd, log, signal } = host;
  if (kind === 'app') return restart();
  const before = await new EtcdCoordinationStore(etcd, reading, log).read(signal);
  const etcdWorked = await ownMemberWorks(host);
  await takeTurn(host, 'restarts its services', limit);
  const result = await restart();
  // `endTurn` would wait in vain for what did not work before, and keep out its repair.
  const isOver = !etcdWorked || (!postgresWorks(name, before) && (await ownMemberWorks(host)));
  if (isOver && before.turn?.host !== name) await new EtcdTurnStore(etcd).release(name, signal);
  return result;
}

/** Ends this host's turn once its etcd and its PostgreSQL work again. @returns whether the turn still lasts */
export async function endTurn(host: ThisHost, advances: Advances): Promise<boolean> {
  const { name, etcd, log, say, signal } = host;
  const store = new EtcdTurnStore(etcd);
  const turn = await store.read(signal);
  if (turn?.host !== name) return false;
  const known = await new EtcdCoordinationStore(etcd, reading, log).read(signal);
  if (advances.see(known.reports).get(name) === 0)
    await store.take(turn, TURN_LIMIT, signal, jobGate(host, turnJob(turn)));
  if (!postgresWorks(name, known) || !(await ownMemberWorks(host))) return true;
  await store.release(name, signal);
  say('this host works again, so the next one may go down');
  return false;
}

/** True on a host where it need not run. */
export function postgresWorks(name: string, { members, reports, spec, maintenance }: Coordination): boolean {
  const mayBeStopped = maintenance || memberIn(spec, name).maintenance || spec?.upgraded?.reserve === name;
  if (mayBeStopped || !members.some((one) => one.name === name)) return true;
  const report = reports.find((one) => one.name === name);
  // It waits for an administrator, and will get no better by itself.
  if (report?.keptCommits !== undefined || (report?.stoppedCopy !== undefined && !report.streams))
    return true;
  if (report === undefined || (!report.streams && report.primaryOf === 0)) return false;
  // A standby with much WAL left to replay could not take over yet. One that sorts differently never will.
  return report.unfit === undefined || report.sortsOtherwise !== undefined;
}
