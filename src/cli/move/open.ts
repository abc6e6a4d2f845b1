import { hostname } from 'node:os';
import { EtcdMoveInStore } from '../../adapters/etcd/stores/hosts/move-in-store.js';
import { loadConfig } from '../../config/load.js';
import { isOptionName } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import { formerManager } from '../../managers/registry.js';
import { requirePackage } from '../../setup/installation.js';
import { findMovingHost, launchNow, readMovingHost } from '../../setup/move/moving-host.js';
import type { Moving } from '../../setup/move/moving.js';
import { places } from '../../setup/places.js';
import type { ExternalEtcd } from '../../setup/programs/external-etcd.js';
import { System } from '../../setup/system.js';
import type { CommandContext } from '../context.js';
import { externalEtcd, requireRoot } from '../setup/setup.js';
import { startFollower, stopFollower } from '../../setup/move/follower.js';

type MoveCommand = 'move-in' | 'move-back';

/** Runs a command of the administrator. This host's follower must not work beside it. */
export async function withoutFollower(
  command: MoveCommand,
  context: CommandContext<'move-in'> | CommandContext<'move-back'>,
  work: (given: Moving) => Promise<void>,
): Promise<number> {
  requireRoot(command);
  await requirePackage(new System(context.signal), command);
  // It also starts again after an interruption.
  const system = new System(new AbortController().signal);
  const hasFollowed = !context.config['dry-run'] && (await stopFollower(system));
  try {
    return await withMoving(command, context, work);
  } finally {
    if (hasFollowed) await startFollower(system);
  }
}

/** Finds the former manager and pgcm's etcd. After its first change, a host knows both without options. */
export async function withMoving(
  command: MoveCommand,
  { config, stdout, signal }: CommandContext<'move-in'> | CommandContext<'move-back'>,
  work: (given: Moving) => Promise<void>,
): Promise<number> {
  requireRoot(command);
  const system = new System(signal);
  await requirePackage(system, command);
  const manager = await formerManager();
  const known = await readMovingHost(system);
  const access = known === undefined ? externalEtcd(config) : await storedEtcd(known.etcd, signal);
  if (access === undefined) {
    if (command === 'move-back') {
      stdout.write(
        `${hostname()} has no move to take back. If the way back of another host waits for this one, add --etcd-endpoints.\n`,
      );
      return 0;
    }
    throw new PgcmError(
      'usage',
      `name the etcd that pgcm's proxies use: --etcd-endpoints http://HOST:2379,... with the other etcd options of their ${places.config}. See ${manager.page}`,
    );
  }
  const flags = Object.fromEntries(
    Object.entries(access.settings).map(([name, value]) => [name, String(value)]),
  );
  const host = known ?? (await findMovingHost(system, manager, flags));
  const cluster = await manager.look(system, await launchNow(system, host));
  const etcd = await access.open();
  try {
    const store = new EtcdMoveInStore(etcd);
    const masterKey = config['etcd-postgres-master-key'];
    await work({
      masterKey,
      system,
      manager,
      host,
      cluster,
      etcd,
      store,
      externalEtcd: access,
      log: silentLog,
      signal,
    });
  } finally {
    etcd.close();
  }
  return 0;
}

async function storedEtcd(
  stored: Readonly<Record<string, string>>,
  signal: AbortSignal,
): Promise<ExternalEtcd | undefined> {
  const flags = new Map(
    Object.entries(stored).flatMap(([name, value]) => (isOptionName(name) ? [[name, [value]] as const] : [])),
  );
  return externalEtcd(
    (await loadConfig({ command: 'move-in', flags, env: {}, problems: [], signal })).config,
  );
}
