import type { PlannedFault } from './schedule.js';
import { misroute, sendNormally, sendSlowly, signalProcess } from './inside-host.js';
import { entitledStandby, recordChange, recordThat } from './promotion-record.js';
import type { Site } from './site.js';
import { cutPower, type ActiveFault } from './power.js';

/**
 * These functions cause combinations of faults that are very dangerous for the data, but rarely happen by chance.
 */

const changeMs = 4_000;
/**
 * How long clients write while the asynchronous standby is cut off. Keep this time short: the standby must still look
 * healthy to `pgcm supervise` when the next fault strikes.
 */
const behindMs = 700;
/** Returns SQL that generates WAL. Unlike an INSERT, this SQL does not wait for the synchronous standby. */
const wal = (megabytes: number): string =>
  `SELECT pg_logical_emit_message(false, 'torture', repeat('x', 1000000)) FROM generate_series(1, ${megabytes})`;
const lastWal = wal(4);
const commonWal = wal(2);
/**
 * How long divergedStandby() waits for new WAL to replicate. One standby is cut off during the second wait. Keep this
 * time short: that standby must still look healthy to `pgcm supervise` when the primary loses its power.
 */
const lastWalMs = 500;
const entitledAgainMs = 8_000;
const psql = ['timeout', '2', 'runuser', '-u', 'postgres', '--', 'psql', '-XAtqc'] as const;
const claimMs = 8_000;
/** How long clients write to the new primary while etcd is frozen. These writes must not be acknowledged. */
const unconfirmedMs = 1_000;

/**
 * Kills PostgreSQL on the synchronous standby. pgcm must then remove this standby from the entitlement record in etcd,
 * which lists the promotable nodes. This function waits up to 4 s for the record to change, and then cuts the power of
 * the primary.
 */
export async function powerAtChange(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  const primary = await site.primary();
  const entitled = await entitledStandby(site, primary, fault.draws[0] ?? 0);
  if (primary === undefined || entitled === undefined) return undefined;
  const change = recordChange(site, changeMs);
  await signalProcess(site, entitled, 'postgres', 'KILL');
  const when = (await change) ? 'the record in etcd changed, and then' : 'and then';
  const powerCut = await cutPower(site, [primary], fault);
  return (
    powerCut && {
      ...powerCut,
      description: `PostgreSQL on ${entitled} was killed, ${when} ${primary} lost its power`,
    }
  );
}

/**
 * The asynchronous standby is cut off from the primary, and misses the newest commits. Then PostgreSQL on the
 * synchronous standby is killed. If pgcm had a bug, it might now list the cut-off standby as promotable. Finally, the
 * primary loses power. The node that is promoted must have every acknowledged commit.
 *
 * The test cuts the network instead of freezing the standby. A frozen standby would miss no commits, because its socket
 * still receives data.
 */
export async function staleSuccessor(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  const primary = await site.primary();
  const entitled = await entitledStandby(site, primary, fault.draws[0] ?? 0);
  const other = (await site.nodes()).find((name) => name !== primary && name !== entitled);
  if (primary === undefined || entitled === undefined || other === undefined) return undefined;
  // misroute() sets a wrong ARP entry on the primary. No clean-up is needed: the power loss below clears the entry.
  await misroute(site, primary, other, 'one way');
  await site.wait(behindMs);
  const change = recordChange(site, 1_500 + 1_500 * (fault.draws[6] ?? 0));
  await signalProcess(site, entitled, 'all of postgres', 'KILL');
  const changed = await change;
  const powerCut = await cutPower(site, [primary], fault);
  const when = changed ? 'the record in etcd changed, and then' : 'and then';
  return (
    powerCut && {
      ...powerCut,
      description: `${other} was cut off from ${primary}, PostgreSQL on ${entitled} was killed, ${when} ${primary} lost its power`,
    }
  );
}

/**
 * The last WAL of the primary reaches only the asynchronous standby. Then the primary loses its power, and the
 * synchronous standby is promoted without this WAL. So the asynchronous standby has diverged. For a while, it reports
 * a higher LSN than the new primary, so pgcm could wrongly list it as promotable. As soon as etcd lists a promotable
 * standby again, the new primary loses its power, too.
 */
export async function divergedStandby(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  const primary = await site.primary();
  const entitled = await entitledStandby(site, primary, fault.draws[0] ?? 0);
  if (primary === undefined || entitled === undefined) return undefined;
  // The test needs the diverged standby to stream from the new primary. This works only if the new timeline forks off
  // within the standby's last WAL file. So all WAL that the test writes below must fit into one file. Start a new file.
  await site.attempt(primary, ...psql, 'SELECT pg_switch_wal()');
  // After the failover, the diverged standby requests its last WAL file again from the start. During this transfer,
  // pg_stat_replication shows the standby as `streaming`, so pgcm could mistake it for a healthy standby. To make the
  // transfer take longer, add some WAL to that file now, and throttle the future primary's network.
  await site.attempt(primary, ...psql, commonWal);
  await site.wait(lastWalMs);
  await sendSlowly(site, entitled);
  // Cut off the synchronous standby with a wrong ARP entry on the primary. The power loss below clears the entry.
  await misroute(site, primary, entitled, 'one way');
  await site.attempt(primary, ...psql, lastWal);
  await site.wait(lastWalMs);
  const isEntitledAgain = (record: string): boolean =>
    !record.includes(`"primary":"${primary}"`) && /"entitled":\{[^}]*,/.test(record);
  const entitlement = recordThat(site, isEntitledAgain, entitledAgainMs);
  const first = await cutPower(site, [primary], fault);
  const description = `${primary} lost its power before its last WAL reached ${entitled}`;
  const isFound = (await entitlement) !== undefined;
  await sendNormally(site, entitled);
  if (!isFound) return first && { ...first, description };
  const second = await cutPower(site, [await site.primary()], fault);
  return {
    description: `${description}; later, etcd listed a promotable standby again, and then ${second?.description ?? 'no node lost its power'}`,
    end: async () => `${(await first?.end?.()) ?? ''}; ${(await second?.end?.()) ?? ''}`,
  };
}

/**
 * The primary loses its power. A standby writes to etcd that it is about to be promoted (its *claim*). Then the test
 * freezes etcd. The standby becomes the primary, but cannot confirm its promotion in etcd. Clients can already write to
 * the new primary, but it must not acknowledge their commits while its promotion is unconfirmed. Then the new primary
 * loses its power, too. If another node becomes the primary, every node must discard the unacknowledged writes.
 */
export async function lostClaim(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  const claim = recordThat(site, (record) => !record.includes('"claimant":""'), claimMs);
  const first = await cutPower(site, [await site.primary()], fault);
  const claimant = /"claimant":"(.+?)"/.exec((await claim) ?? '')?.[1];
  if (first === undefined || claimant === undefined) {
    return (
      first && { ...first, description: `${first.description}, and no standby tried to become the primary` }
    );
  }
  const nodes = await site.nodes();
  const frozen = await Promise.all(nodes.map((node) => signalProcess(site, node, 'etcd', 'STOP')));
  await site.wait(unconfirmedMs);
  const second = await cutPower(site, [claimant], fault);
  await Promise.all(
    nodes.map((node, index) => site.attempt(node, 'sh', '-c', `kill -CONT ${frozen[index] ?? ''}`)),
  );
  return {
    description: `${first.description}; ${claimant} tried to become the primary, and lost its power, too`,
    end: async () => {
      const one = await first.end?.();
      await site.wait(claimMs * (fault.draws[7] ?? 0));
      return `${one ?? ''}; ${(await second?.end?.()) ?? ''}`;
    },
  };
}

/** Cuts the primary off from all other nodes, but not from its clients. */
export async function cutOff(site: Site): Promise<ActiveFault | undefined> {
  const primary = await site.primary();
  if (primary === undefined) return undefined;
  const others = (await site.nodes()).filter((name) => name !== primary);
  const heals = await Promise.all(others.map((other) => misroute(site, primary, other, 'both ways')));
  return {
    description: `${primary} and ${others.join(', ')} cannot reach each other`,
    end: async () => {
      await Promise.all(heals.map((heal) => heal()));
      return `${primary} can reach all nodes again`;
    },
  };
}
