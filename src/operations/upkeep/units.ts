import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { extraEndpoints, pooledEndpoint } from '../../setup/programs/endpoints.js';
import { LOG_ADVICE, UNIT as ETCD_UNIT } from '../../setup/programs/etcd.js';
import { awaitsRestart } from '../../setup/etcd/binary.js';
import { insist } from '../../setup/steps.js';
import type { System } from '../../setup/system.js';
import { runsReplacedCode } from '../../util/files/mapped-files.js';
import { ownMemberWorks, voters, withMember, works } from './etcd-health.js';
import type { ThisHost } from './this-host.js';
import { inTurn } from './turns.js';
import type { EtcdMember } from '../../adapters/etcd/admin.js';

/** The services of a host, apart from PostgreSQL, which its member looks after. */

export const DAEMONS = ['pgcm-supervise', 'pgcm-proxy', 'pgcm-join'];

/** In the order of their restarts. */
const UNITS = [
  ETCD_UNIT,
  ...DAEMONS,
  pooledEndpoint.unit,
  ...extraEndpoints.map(({ unit }) => unit),
  'pgcm-vip',
];

const ETCD_START: Milliseconds = 120_000;

/** The main process of each unit, or 0. */
export async function mainProcesses(system: Pick<System, 'run'>): Promise<ReadonlyMap<string, number>> {
  const shown = await system.run('systemctl', [
    'show',
    '--property=MainPID',
    '--value',
    ...UNITS.map((unit) => `${unit}.service`),
  ]);
  const pids = shown.split(/\s+/).map(Number);
  return new Map(UNITS.map((unit, at) => [unit, pids[at] ?? 0]));
}

/** The running units whose program or libraries an update has replaced. */
export async function oldUnits(system: Pick<System, 'run'>): Promise<readonly string[]> {
  const pids = [...(await mainProcesses(system)).values()];
  const isOld = async (pid: number, at: number): Promise<boolean> =>
    pid > 0 && ((await runsReplacedCode(pid)) || (UNITS[at] === ETCD_UNIT && (await awaitsRestart(pid))));
  const areOld = await Promise.all(pids.map(isOld));
  return UNITS.filter((_, at) => areOld[at] === true);
}

/**
 * Restarts those of the units that run. One that fails does not keep the others from their restart.
 * @param isForced restarts etcd even if it has too few members to keep a majority meanwhile
 * @param patience how long to wait for this host's turn
 * @returns the problems, or ''
 * @throws PgcmError if the turn has not come
 */
export async function restartUnits(
  host: ThisHost,
  units: readonly string[],
  isForced: boolean,
  patience: Milliseconds,
): Promise<string> {
  return units.length === 0 ? '' : inTurn(host, patience, () => restartEach(host, units, isForced));
}

async function restartEach(host: ThisHost, units: readonly string[], isForced: boolean): Promise<string> {
  const { system, say, signal } = host;
  const problems: string[] = [];
  for (const unit of UNITS.filter((one) => units.includes(one))) {
    if (!(await system.isActive(`${unit}.service`))) continue;
    say(`restarting ${unit}`);
    try {
      if (unit === ETCD_UNIT) await restartEtcd(host, isForced);
      else await system.run('systemctl', ['restart', `${unit}.service`]);
    } catch (error) {
      if (!(error instanceof PgcmError) || signal.aborted) throw error;
      problems.push(describeError(error));
    }
  }
  return problems.join('. ');
}

async function restartEtcd(host: ThisHost, isForced: boolean): Promise<void> {
  const { name, system, signal } = host;
  const own = await requireMajorityWithout(host, isForced);
  // An election would stop writes to etcd for a moment.
  if (own !== undefined) await withMember(host, own, (etcd) => etcd.moveLeader(signal));
  await system.run('systemctl', ['restart', ETCD_UNIT]);
  await insist(`starting etcd on ${name}`, ETCD_START, () => ownMemberWorks(host), LOG_ADVICE, signal);
}

/**
 * @returns this host's member of etcd, if it has a vote
 * @throws PgcmError `refused` if etcd has no majority without this host
 */
export async function requireMajorityWithout(
  host: ThisHost,
  isForced: boolean,
): Promise<EtcdMember | undefined> {
  const all = await voters(host);
  const own = all.find(({ name }) => name === host.name);
  if (own === undefined) return undefined;
  const others = all.filter((one) => one !== own);
  const answered = await Promise.all(others.map((one) => works(host, one)));
  const silent = others.filter((_, at) => answered[at] !== true).map(({ name }) => name);
  const refusal = `etcd on ${host.name} was not restarted, because it would have no majority meanwhile`;
  if (silent.length > 0 && (others.length - silent.length) * 2 <= all.length)
    throw new PgcmError(
      'refused',
      `${refusal}: it does not work on ${silent.join(', ')}. Run there: systemctl status ${ETCD_UNIT}`,
    );
  if (all.length < 3 && !isForced)
    throw new PgcmError(
      'refused',
      `${refusal}: it has fewer than three voting members. To accept a few seconds without failover, add --force`,
    );
  return own;
}
