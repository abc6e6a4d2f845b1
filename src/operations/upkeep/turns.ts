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

/** Hosts go down on purpose one at a time. A turn ends when its host works again, or after TURN_LIMIT without progress. */

const TURN_LIMIT: Milliseconds = 10 * 60_000;
const INTERVAL: Milliseconds = 1_000;

/** An election, or the reboot of a host, silences etcd only for a moment. */
const MOST_FAILURES = 5;

/**
 * @param what such as `reboots`
 * @throws PgcmError `timed-out` if the turn has not come, or an error of etcd
 */
export async function takeTurn(
  { name, etcd, say, signal }: Pick<ThisHost, 'name' | 'etcd' | 'say' | 'signal'>,
  what: string,
  limit: Milliseconds,
): Promise<void> {
  const [store, said] = [new EtcdTurnStore(etcd), new LogOnce()];
  let [waitsFor, failures] = ['', 0];
  const isMine = async (): Promise<boolean> => {
    try {
      const other = await store.take({ host: name, what }, TURN_LIMIT, signal);
      if (other === undefined) return true;
      [waitsFor, failures] = [`${other.host} ${other.what}`, 0];
    } catch (error) {
      if (++failures >= MOST_FAILURES) throw error;
      waitsFor = `etcd does not answer (${describeError(error)})`;
    }
    if (said.isNew('turn', waitsFor)) say(`waiting, because ${waitsFor}`);
    return false;
  };
  if (await until(isMine, { what: 'waiting for a turn', every: INTERVAL, limit }, signal)) return;
  throw new PgcmError('timed-out', `${name} has not got its turn, because ${waitsFor}. See: pgcm status`);
}

/** Ends this host's turn once its etcd and its PostgreSQL work again. @returns whether the turn still lasts */
export async function endTurn(host: ThisHost, advances: Advances): Promise<boolean> {
  const { name, etcd, log, say, signal } = host;
  const store = new EtcdTurnStore(etcd);
  const turn = await store.read(signal);
  if (turn?.host !== name) return false;
  const { members, reports, spec, maintenance } = await new EtcdCoordinationStore(etcd, reading, log).read(
    signal,
  );
  const report = reports.find((one) => one.name === name);
  if (advances.see(reports).get(name) === 0) await store.take(turn, TURN_LIMIT, signal);
  const mayBeStopped = maintenance || memberIn(spec, name).maintenance || spec?.upgraded?.reserve === name;
  const isNeeded = members.some((one) => one.name === name) && !mayBeStopped;
  if (isNeeded && (report === undefined || (!report.streams && report.primaryOf === 0))) return true;
  // A standby with much WAL left to replay could not take over yet. One that sorts differently never will.
  if (isNeeded && report?.unfit !== undefined && report.sortsOtherwise === undefined) return true;
  if (!(await ownMemberWorks(host))) return true;
  await store.release(name, signal);
  say('this host works again, so the next one may go down');
  return false;
}
