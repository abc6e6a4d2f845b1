// One member returns with less WAL than it had.
import { forget } from '../forgetting.js';
import { heal } from '../healing.js';
import type { Host } from '../world/world.js';
import { expect, type Stage } from './stage.js';

/** All members stop at once, and one that is entitled loses its last seconds. @returns the others that are entitled */
async function blackout(stage: Stage, victim: Host): Promise<readonly Host[]> {
  const { cluster } = stage;
  const own = cluster.members.find(({ host }) => host === victim);
  const kept = own?.data?.last.end ?? 0;
  await stage.sleep(2_000);
  stage.fault(`forgetful disk: ${victim.name}`);
  expect(own !== undefined && forget(cluster, own, 'power', kept), 'the disk forgets');
  const others = cluster.members.map(({ host }) => host).filter((host) => host !== victim);
  for (const host of others) stage.powerOff(host);
  const entitled = others.filter(({ name }) => cluster.record?.entitled.has(name));
  for (const host of cluster.hosts) if (!entitled.includes(host)) cluster.boot(host);
  return entitled;
}

function successor({ cluster, standbys }: Stage): Host {
  const found = standbys.find(({ name }) => cluster.record?.entitled.has(name));
  expect(found !== undefined, 'a standby is entitled');
  return found;
}

/** The member with the bad disk is back first, and the others follow soon. */
export async function forgetfulDisk(stage: Stage): Promise<void> {
  for (const role of ['primary', 'standby']) {
    await blackout(stage, role === 'primary' ? stage.primary : successor(stage));
    await stage.sleep(10_000, 15_000);
    stage.endFaults();
    await heal(stage.cluster, 1_000);
  }
}

/** The other entitled member stays away, but the third member has most of what the bad disk has lost. */
export async function longestWal(stage: Stage): Promise<void> {
  const { cluster, world } = stage;
  const third = cluster.members.find(({ host }) => cluster.record?.entitled.has(host.name) !== true);
  const timeline = cluster.record?.timeline;
  await blackout(stage, world.chance(0.5) ? stage.primary : successor(stage));
  const last = third?.data?.last;
  await stage.until(
    () => cluster.record?.timeline !== timeline && cluster.record?.entitled.size === 2,
    'the two members form a protected cluster',
    90_000,
  );
  expect(last !== undefined && cluster.primary?.data?.has(last) === true, 'the primary has the longest WAL');
  stage.endFaults();
  cluster.hasAdministrator = true;
}

/** The only other member with the last commits stays away, so the cluster starts without them. */
export async function lateProof(stage: Stage): Promise<void> {
  const { cluster, world } = stage;
  const { ledger } = cluster;
  for (const host of stage.standbys)
    if (cluster.record?.entitled.has(host.name) !== true) stage.strike('freeze', host, 'postgres');
  const [absent] = await blackout(stage, world.chance(0.5) ? stage.primary : successor(stage));
  await stage.until(() => ledger.stranded !== undefined, 'the cluster starts without the absent member');
  stage.endFaults();
  // A log has only the sentence, which PGCM_UNWORDED replaces by its code.
  await stage.moment(
    new RegExp(`${absent?.name ?? ''} (has \\d+ commits? that the cluster lacks|.*commits-kept)`),
  );
  // Neither a reboot nor an ordinary change of the primary ends that.
  stage.powerOff(world.oneOf(cluster.members).host);
  stage.endFaults();
  await stage.sleep(15_000);
  cluster.hasAdministrator = true;
}
