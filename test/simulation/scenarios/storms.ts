// Scenarios in which the seed chooses the faults.
import type { Cluster } from '../cluster.js';
import { planSwitchover, switchOver } from '../commands.js';
import { heal } from '../healing.js';
import { Violation } from '../invariants.js';
import { Storm } from '../storm.js';
import type { Stage } from './stage.js';

export async function storm(stage: Stage): Promise<void> {
  const { cluster, world } = stage;
  if (world.chance(0.2)) await stage.setStrict();
  await new Storm(cluster).run(90_000);
  await heal(cluster);
  await switchOverCalmly(cluster);
}

export async function ambush(stage: Stage): Promise<void> {
  const { cluster, world } = stage;
  cluster.workload.synchronous = world.oneOf([0, 0.7]);
  for (let round = 0; round < 3; round += 1) {
    if (round > 0) await heal(cluster, 2_000);
    if (world.chance(0.65)) void stage.switchOver();
    else stage.powerOff(stage.primary);
    await new Storm(cluster).ambush(world.span(5_000, 20_000));
  }
}

/** Slow is not dead: the cluster must heal although its hardware does not. The old primary returns as a rival. */
export async function slowHardware({ cluster }: Stage): Promise<void> {
  const { world, hosts, primary } = cluster;
  const [flush, replay] = [world.oneOf([50, 200, 500]), world.oneOf([0, 10_000, 70_000])];
  world.note(
    `SLOW HARDWARE: ${flush} ms for a flush, ${replay / 1_000} s of replay. The primary loses its power`,
  );
  for (const host of hosts) Object.assign(host, { flush, replay });
  primary?.host.powerOff();
  await world.fate.sleep(world.span(1_000, 20_000));
  for (const host of hosts) cluster.boot(host);
}

export async function switchOverCalmly(cluster: Cluster): Promise<void> {
  const { world, ledger, primary: old } = cluster;
  const { host } = world.oneOf(cluster.members);
  const { errors } = ledger;
  ledger.pooled.clear();
  const plan = await cluster.command(host, 'failover', (command) => planSwitchover(command, ''));
  if (plan?.status !== 0)
    throw new Violation(`a whole cluster refuses a switchover: ${JSON.stringify(plan?.refusals)}`);
  const report = await cluster.command(host, 'failover', (command) => switchOver(command, ''));
  if (report?.status !== 0)
    throw new Violation(`a switchover without faults has failed: ${report?.message ?? ''}`);
  const { primary } = cluster;
  if (primary === old || primary?.postmaster?.takesWrites !== true)
    throw new Violation('the switchover has reported success, but no new primary takes writes');
  if ([...ledger.pooled.values()].flat().some((record) => primary.data?.has(record) !== true))
    throw new Violation('a planned switchover has lost a commit of a pooled client');
  if (ledger.errors > errors) throw new Violation('a pooled client has had an error in a planned switchover');
}
