import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import { adviceAfterReturn, describeLostCommits, type LostHost } from '../../domain/recovery.js';
import type { Etcd } from '../../etcd/client/client.js';
import { returnRegistration } from '../../etcd/stores/recovery-records.js';
import { declaredLost } from '../../recovery/installed.js';
import { accountFor } from '../../recovery/lost-data.js';
import { sdNotify } from '../../util/sd-notify.js';
import type { Service } from '../../util/service-group.js';
import type { CommandContext } from '../context.js';
import { serverOptions } from '../native.js';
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
