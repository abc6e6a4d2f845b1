import type { Command } from './context.js';
import { memberName } from './native.js';
import { runSwitchover } from './operations/switchover-child.js';
import { coordinationStore, entitlementStore, openEtcd } from './parts.js';

/** The shutdown ends every transaction anyway. So a long one must not keep the other clients from a switchover. */
const FLAGS = ['failover:force:true', 'failover:terminate-blockers:10s'];

export const run: Command<'hand-over'> = async ({ config, log, signal, stdout }) => {
  const say = (text: string): number => {
    stdout.write(`${text}\n`);
    return 0;
  };
  if (config['cluster-manager'] !== 'native')
    return say('the cluster manager decides what happens to the primary');
  const name = memberName(config);
  const etcd = await openEtcd(config, log);
  const [reading, { maintenance, reports }] = await Promise.all([
    entitlementStore(etcd, config, log).read(signal),
    coordinationStore(etcd, config, log).read(signal),
  ]).finally(() => etcd.close());
  if (reading.kind !== 'record' || reading.record.primary !== name) return say(`${name} is not the primary`);
  if (maintenance) return say('maintenance is on, so the primary stays');
  const to = reports.find(
    (one) => one.name !== name && one.streams && reading.record.entitled.has(one.name),
  )?.name;
  if (to === undefined) return say('no standby can take over');
  const failure = await runSwitchover(to, FLAGS);
  say(failure || `${to} is the primary now`);
  return failure === '' ? 0 : 1;
};
