import { HEARING_LIMIT } from '../../src/member/decide/rivals.js';
import { longestStall } from './ledger.js';
import { cutPower, type ActiveFault } from './power.js';
import { entitledStandby } from './promotion-record.js';
import type { PlannedFault } from './schedule.js';
import type { Site } from './site.js';

const psql = ['runuser', '-u', 'postgres', '--', 'psql', '-XAtq', '-F', ' ', '-c'] as const;
const NEXT_SECTOR = `SELECT file_name, file_offset / 512 FROM pg_walfile_name_offset(pg_current_wal_lsn() + 1024)`;

/** How long clients commit after the sector that goes bad. */
const writingMs = 1_500;
/** The host with the bad disk is back so much earlier than the other entitled one. */
const headStartMs = 12_000;

/**
 * A sector of recent WAL goes bad on the primary or on the synchronous standby, and both lose their power. The replay
 * on that host ends at the sector, so it returns first, without commits that it has confirmed.
 */
export async function forgetfulDisk(site: Site, fault: PlannedFault): Promise<ActiveFault | undefined> {
  const primary = await site.primary();
  const standby = await entitledStandby(site, primary, fault.draws[0] ?? 0);
  if (primary === undefined || standby === undefined) return undefined;
  const [victim, other] = (fault.draws[6] ?? 0) < 0.6 ? [primary, standby] : [standby, primary];
  const [file, sector] = (await site.attempt(primary, ...psql, NEXT_SECTOR)).stdout.trim().split(' ');
  if (file === undefined || sector === undefined) return undefined;
  await site.wait(writingMs);
  const spoil = `dd if=/dev/urandom of=$(echo /var/lib/postgresql/*/main)/pg_wal/${file} bs=512 seek=${sector} count=1 conv=nocreat,notrunc,fsync`;
  if ((await site.attempt(victim, 'sh', '-c', spoil)).status !== 0) return undefined;
  const [first, second] = await Promise.all([victim, other].map((one) => cutPower(site, [one], fault)));
  await first?.end?.();
  await site.wait(headStartMs);
  await second?.end?.();
  return { description: `${victim} returned with a bad sector in ${file}, before ${other} was back` };
}

/**
 * If a restarted standby has waited for the old primary in vain, pgcm cannot know that the last commits of that primary
 * were never acknowledged. The test knows it, and still checks every row afterwards.
 */
export async function giveUpKeptCommits(site: Site, say: (what: string) => void): Promise<void> {
  if (longestStall(site.writers.acknowledged()) < HEARING_LIMIT) return;
  const rejoin = `grep -qs '"is_given_up":false' /var/lib/pgcm/kept-commits.json && pgcm rejoin --yes`;
  for (const node of await site.nodes()) {
    const { status, stdout } = await site.attempt(node, 'sh', '-c', rejoin);
    if (status === 0) say(`  pgcm rejoin on ${node}: ${stdout.split('\n', 1).join()}`);
  }
}
