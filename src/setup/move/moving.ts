import { join } from 'node:path';
import { PgcmError } from '../../domain/errors.js';
import type { FormerCluster, FormerManager } from '../../domain/move/former-manager.js';
import { advanced, type MoveIn, type Steerer } from '../../domain/move/move-in.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { EtcdMoveInStore } from '../../adapters/etcd/stores/hosts/move-in-store.js';
import type { InitOptions } from '../init/init-options.js';
import { sql } from '../programs/postgres.js';
import { isRunning, programOf, runningIn, serverEffort } from '../programs/postmaster.js';
import { insist } from '../steps.js';
import { launchNow, type MovingHost } from './moving-host.js';

/** What both directions of a move work with. */
export interface Moving extends InitOptions {
  readonly manager: FormerManager;
  readonly host: MovingHost;
  /** As it was at the start of this run. */
  readonly cluster: FormerCluster;
  readonly etcd: Etcd;
  readonly masterKey: string;
  readonly store: EtcdMoveInStore;
}

/** The command was wrong, and has changed nothing. The move can go on with the right one. */
export class WrongCommand extends PgcmError {}

export const SUPERVISE = 'pgcm-supervise';

export async function lookAgain({ manager, system, host }: Moving): Promise<FormerCluster> {
  return manager.look(system, await launchNow(system, host));
}

/** Notes in etcd who may steer this member from now on. */
export function note(
  { store, host, signal }: Moving,
  direction: MoveIn['direction'],
  to: Steerer,
): Promise<void> {
  return store.change((move) => advanced(move, direction, host.name, to), signal);
}

/** Runs statements as the superuser, in the server of this host. */
export async function ask({ system, cluster, host }: Moving, statements: string): Promise<string> {
  const server = await runningIn(system, cluster.dataDirectory);
  if (server === undefined) throw new PgcmError('unavailable', `PostgreSQL does not run on ${host.name}`);
  return sql(system, server, statements);
}

const UNMANAGED = 'pgcm-moving-server';
const SEE_LOG = `To see why, read its log, and: journalctl --unit ${UNMANAGED}`;
const RECOVERY_LIMIT = 3_600_000;

export const isSupervised = ({ system }: Moving): Promise<boolean> =>
  system.succeeds('systemctl', ['is-enabled', '--quiet', SUPERVISE]);

/**
 * After a reboot in the middle of a move, no manager starts PostgreSQL. This starts it in the role that its files give
 * it. The caller must know that no other member has been promoted.
 */
export async function startUnmanaged(given: Moving): Promise<void> {
  const { system, cluster, host, signal } = given;
  const data = cluster.dataDirectory;
  if (!(await isRunning(system, data))) {
    const version = (await system.read(join(data, 'PG_VERSION')))?.trim() ?? '';
    if (!/^\d+$/.test(version))
      throw new PgcmError('refused', `${data} on ${host.name} has no data. Perhaps a disk is not mounted`);
    // In a unit of its own, the server outlives this command and the session of the administrator.
    const unit = [
      '--quiet',
      '--collect',
      '--uid=postgres',
      '--property=KillMode=mixed',
      '--property=OOMPolicy=continue',
    ];
    const stop = ['--property=KillSignal=SIGINT', '--property=TimeoutStopSec=4min'];
    const server = [programOf(version, 'postgres'), '-D', data, `--config-file=${cluster.configFile}`];
    await system.run('systemd-run', [`--unit=${UNMANAGED}`, ...unit, ...stop, '--', ...server]);
  }
  const answers = async (): Promise<boolean> => {
    if ((await isRunning(system, data)) || (await system.isActive(UNMANAGED)))
      return (await ask(given, 'SELECT 1')) === '1';
    throw new PgcmError('refused', `PostgreSQL did not start on ${host.name}. ${SEE_LOG}`);
  };
  await insist(
    `starting PostgreSQL on ${host.name}`,
    { gauge: serverEffort(system, data), stall: RECOVERY_LIMIT },
    answers,
    SEE_LOG,
    signal,
  );
}
