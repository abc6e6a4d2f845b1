import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { installedNotices } from '../../operations/recovery/installed.js';
import { standDownIfLost } from '../../operations/recovery/stand-down.js';
import { isAppIdentity, reportName } from '../../setup/join/app-names.js';
import { commonNameOf } from '../../setup/certificates/certificates.js';
import { externalEtcdSettings } from '../../setup/programs/external-etcd.js';
import { wasRemoved } from '../../setup/leave/leave.js';
import { places } from '../../setup/places.js';
import { System } from '../../setup/system.js';
import type { ThisHost } from '../../operations/upkeep/this-host.js';
import { Upkeep } from '../../operations/upkeep/upkeep.js';
import { sleep } from '../../util/time/deadline.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Command } from '../context.js';
import { memberName } from '../../daemons/supervise/this-member.js';
import { openEtcd } from '../../daemons/parts.js';
import { requireRoot } from './setup.js';
import type { ProcessesAtStage } from '../../operations/upkeep/ca-phase.js';

const RETRY = { min: 1_000, max: 30_000 } satisfies Record<string, Milliseconds>;

export const run: Command<'upkeep'> = async ({ config, env, log, signal, stdout }) => {
  requireRoot('upkeep');
  const system = new System(signal);
  const say = (text: string): void => stdout.write(`${text}\n`);
  let isStarting = env.NOTIFY_SOCKET !== undefined;
  // An update of a package waits for this, so that `pgcm status` is right as soon as apt has ended.
  const ready = async (): Promise<void> => {
    if (isStarting) await system.succeeds('systemd-notify', ['--ready']);
    isStarting = false;
  };
  const isStopped = (): boolean => signal.aborted;
  const said = new LogOnce();
  const processes: ProcessesAtStage = new Map();
  for (let pause = RETRY.min; !isStopped();) {
    const cert = await system.read(places.cert);
    if (cert === undefined) break;
    const notices = await installedNotices(log);
    const etcd = await openEtcd(config, log, undefined, notices);
    try {
      const identity = commonNameOf(cert);
      const kind = isAppIdentity(identity)
        ? 'app'
        : (await system.exists(places.witness))
          ? 'witness'
          : 'database';
      const name = kind === 'app' ? reportName(identity) : memberName(config);
      const isExternalEtcd = externalEtcdSettings(config) !== undefined;
      const host: ThisHost = {
        name,
        address: config['member-address'],
        kind,
        system,
        etcd,
        masterKey: config['etcd-postgres-master-key'],
        isExternalEtcd,
        log,
        say,
        signal,
      };
      if ((await standDownIfLost(host, notices)) || (await wasRemoved(host, system))) break;
      if ((await new Upkeep(host, processes).run(ready)) === 'done') break;
      pause = RETRY.min;
    } catch (error) {
      if (!(error instanceof PgcmError)) throw error;
      if (isStopped()) break;
      if (said.isNew('upkeep', describeError(error))) say(`pgcm tries again: ${describeError(error)}`);
      await ready();
      await sleep(pause, signal);
      pause = Math.min(RETRY.max, pause * 1.5);
    } finally {
      etcd.close();
    }
  }
  if (!isStopped()) await ready();
  return 0;
};
