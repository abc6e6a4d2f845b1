import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdTurnStore } from '../../adapters/etcd/stores/hosts/turn-store.js';
import { extraEndpoints, pooledEndpoint } from '../../setup/programs/endpoints.js';
import { LOG_ADVICE, UNIT as ETCD_UNIT } from '../../setup/programs/etcd.js';
import { insist } from '../../setup/steps.js';
import type { System } from '../../setup/system.js';
import { runsReplacedCode } from '../../util/files/mapped-files.js';
import { ownMemberWorks, voters, withMember, works } from './etcd-health.js';
import type { ThisHost } from './this-host.js';
import { takeTurn } from './turns.js';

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

const TURN_WAIT: Milliseconds = 120_000;
const ETCD_START: Milliseconds = 120_000;

/** The running units whose program or libraries an update has replaced. */
export async function oldUnits(system: Pick<System, 'run'>): Promise<readonly string[]> {
  const shown = await system.run('systemctl', [
    'show',
    '--property=MainPID',
    '--value',
    ...UNITS.map((unit) => `${unit}.service`),
  ]);
  const pids = shown.split(/\s+/).map(Number);
  const areOld = await Promise.all(pids.map(async (pid) => pid > 0 && runsReplacedCode(pid)));
  return UNITS.filter((_, at) => areOld[at] === true);
}

/**
 * Restarts those of the units that run. One that fails does not keep the others from their restart.
 * @param isForced restarts etcd even if it has too few members to keep a majority meanwhile
 * @returns the problems, or ''
 */
export async function restartUnits(
  host: ThisHost,
  units: readonly string[],
  isForced: boolean,
): Promise<string> {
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
  const { name, system, etcd, signal } = host;
  await takeTurn(host, 'restarts etcd', TURN_WAIT);
  try {
    await prepareEtcd(host, isForced);
  } catch (error) {
    await new EtcdTurnStore(etcd).release(name, signal);
    throw error;
  }
  await system.run('systemctl', ['restart', ETCD_UNIT]);
  await insist(`starting etcd on ${name}`, ETCD_START, () => ownMemberWorks(host), LOG_ADVICE, signal);
}

/** @throws PgcmError `refused` if etcd has no majority without this host */
async function prepareEtcd(host: ThisHost, isForced: boolean): Promise<void> {
  const all = await voters(host);
  const own = all.find(({ name }) => name === host.name);
  if (own === undefined) return;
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
  // An election would stop writes to etcd for a moment.
  await withMember(host, own, (etcd) => etcd.moveLeader(host.signal));
}
