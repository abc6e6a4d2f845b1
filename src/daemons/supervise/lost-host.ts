import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import { adviceAfterReturn, describeLostCommits, type LostHost } from '../../domain/replication/recovery.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { returnRegistration } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { declaredLost } from '../../operations/recovery/installed.js';
import { accountFor } from '../../operations/recovery/lost-data.js';
import { sdNotify } from '../../util/sd-notify.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { CommandContext } from '../../cli/context.js';
import { serverOptions } from './this-member.js';
import { runDaemon } from '../parts.js';

/** `pgcm supervise` on a host that was declared lost. It only tells the cluster what this host has. */
export function runLostHost(
  { config, log, signal, env }: CommandContext<'supervise'>,
  etcd: Etcd,
  lost: LostHost,
): Promise<number> {
  const reporting: Service = {
    name: 'reporting the commits that the cluster lacks',
    async run(on) {
      const found = await accountFor(serverOptions(config), lost, on);
      const text = `${declaredLost(lost.name)}. ${describeLostCommits(found)}. ${adviceAfterReturn(found)}`;
      log.error(events.recoveryLost, { commits: found.count }, text);
      const registration = returnRegistration(etcd, lost.host, log);
      registration.set(found);
      await registration.run(on);
    },
  };
  const watchdog = sdNotify(env, (error) => log.warn(events.watchdogError, { error: describeError(error) }));
  return runDaemon([reporting, watchdog], log, signal);
}
