/** Hardware that is sick, but not dead. If two of these faults overlap on one part, the first end repairs it. */
import { diskNames, type DiskHealth } from '../../playground/hardware.js';
import { cutPower, type ActiveFault } from './power.js';
import { pick } from './random.js';
import type { PlannedFault } from './schedule.js';
import type { Site } from './site.js';

const flushesMs = [20, 50, 200, 500];
const percentages = [5, 10, 30, 60];

export function slowDisk(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  const flushMs = pick(fault.draws[2] ?? 0, flushesMs) ?? 0;
  return diskFault(site, fault, { kind: 'slow', flushMs }, `each flush takes ${flushMs} ms`);
}

export function hangingDisk(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  return diskFault(site, fault, { kind: 'hang', forMs: fault.lasts }, 'all requests hang');
}

export function failingDisk(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  return diskFault(site, fault, { kind: 'fail' }, 'all requests fail');
}

async function diskFault(
  site: Site,
  fault: PlannedFault,
  health: DiskHealth,
  symptom: string,
): Promise<ActiveFault | undefined> {
  const [host = 0, disk = 0] = fault.draws;
  const victim = await site.node(host);
  if (victim === undefined) return undefined;
  const { playground } = site.cluster;
  const only = pick(disk, [...diskNames, undefined]);
  const where = `${only === undefined ? 'both disks' : `the ${only} disk`} of ${victim}`;
  await playground.setDisks(victim, health, only);
  return {
    description: `${symptom} on ${where}`,
    end: async () => {
      if (health.kind !== 'fail') {
        await playground.setDisks(victim, { kind: 'ok' }, only);
        return `repaired: ${where}`;
      }
      // After an error, ext4 stays read-only until the next boot. A host that is held gets that from another fault.
      if (!site.held.has(victim)) await (await cutPower(site, [victim], fault))?.end?.();
      return `repaired by a power cycle: ${where}`;
    },
  };
}

export async function packetLoss(site: Site, { draws }: PlannedFault): Promise<ActiveFault | undefined> {
  const [host = 0, share = 0] = draws;
  const victim = await site.node(host);
  if (victim === undefined) return undefined;
  const { playground } = site.cluster;
  const percent = pick(share, percentages) ?? 0;
  await playground.dropPackets(victim, percent);
  return {
    description: `${percent} % of the packets of ${victim} get lost`,
    end: async () => {
      await playground.dropPackets(victim, 0);
      return `${victim} loses no more packets`;
    },
  };
}

export async function pauseHost(site: Site, victim: string | undefined): Promise<ActiveFault | undefined> {
  if (victim === undefined) return undefined;
  const { playground } = site.cluster;
  await playground.pause(victim);
  return {
    description: `${victim} is paused`,
    end: async () => {
      await playground.resume(victim);
      return `${victim} is no longer paused`;
    },
  };
}
