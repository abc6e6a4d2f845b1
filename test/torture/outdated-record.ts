import { asPostgres } from '../../playground/cluster.js';
import { backUpEtcd, restoreEtcd } from '../acceptance/etcd-backup.js';
import { eventually } from '../support/eventually.js';
import { entitledIn, entitledStandby, readRecord } from './promotion-record.js';
import { signalProcess } from './inside-host.js';
import type { Site } from './site.js';

const limit = 30_000;
/** How long clients write while one standby is stopped. The stopped standby misses these writes. */
const behindMs = 2_000;
/** How long the test waits to see whether a member is wrongly promoted. */
const nobodyMs = 5_000;

/**
 * Checks that a restore of etcd does not lead to a wrong promotion. etcd holds a record of the members that may be
 * promoted. The cluster must be healthy when the test begins. The steps are:
 * - Back up etcd.
 * - Stop a standby that the record lists, so that this standby misses some commits.
 * - Restore the backup, and start the standby again. The restored record wrongly lists this standby as promotable.
 * - Cut the power of the primary. pgcm must not promote any member, because the second standby has seen a newer record
 *   and knows that the restored record is outdated.
 * - Run `pgcm adopt` on the second standby, which has every commit. The command writes a new record.
 *
 * Returns what went wrong, or undefined if the test passed.
 */
export async function testOutdatedRecord(
  site: Site,
  say: (what: string) => void,
): Promise<string | undefined> {
  const { cluster } = site;
  const primary = await site.primary();
  const removed = await entitledStandby(site, primary, 0);
  const successor = cluster.nodes.find((name) => name !== primary && name !== removed);
  if (primary === undefined || removed === undefined || successor === undefined) {
    return 'the cluster was healthy, but the test found no primary with two standbys';
  }
  await restoreOldRecord(site, { primary, removed, successor });
  say(`etcd was restored from a backup; according to the record in this backup, ${removed} may be promoted`);
  site.held.add(primary);
  await cluster.playground.kill(primary);
  say(
    `${primary} lost its power; no promotion is expected, because ${successor} knows that the record is outdated`,
  );
  await site.wait(nobodyMs);
  const promoted = await promotedOf(site, [removed, successor]);
  if (promoted !== undefined) return `${promoted} was promoted, although the record in etcd is outdated`;
  await adopt(site, successor);
  say(`nobody was promoted; pgcm adopt ${successor} has written a new record`);
  await cluster.playground.start(primary);
  site.held.delete(primary);
  return undefined;
}

interface Members {
  readonly primary: string;
  /** The standby that may be promoted according to the backup. It lacks the commits that were made after the backup. */
  readonly removed: string;
  /** The other standby. It has every commit, and becomes the next primary. */
  readonly successor: string;
}

async function restoreOldRecord(site: Site, { primary, removed, successor }: Members): Promise<void> {
  const { cluster } = site;
  const backup = await backUpEtcd(cluster, primary);
  // Stop only pgcm and PostgreSQL on the standby. Its host must stay up, because the test also restores etcd there.
  await cluster.service(removed, 'stop', 'pgcm-supervise');
  await signalProcess(site, removed, 'all of postgres', 'KILL');
  const entitled = [primary, successor].sort().join();
  await eventually(async () => entitledIn(await readRecord(site)).join() === entitled, {
    ...{ limit, every: 200, what: `the record in etcd names ${successor} instead of ${removed}` },
  });
  await site.wait(behindMs);
  await restoreEtcd(cluster, backup);
  await cluster.service(removed, 'start', 'pgcm-supervise');
  await eventually(async () => (await isInRecovery(site, removed)) === 't', {
    ...{ limit, every: 200, what: `${removed} runs as a standby` },
  });
}

async function promotedOf(site: Site, names: readonly string[]): Promise<string | undefined> {
  // A wrongly promoted member might have stopped by now, and would then not answer pg_is_in_recovery(). So first ask
  // site.primary() which node acknowledged the latest write. site.primary() never returns the old primary, because that
  // host is switched off.
  const acknowledged = await site.primary();
  if (acknowledged !== undefined) return acknowledged;
  for (const name of names) if ((await isInRecovery(site, name)) === 'f') return name;
  return undefined;
}

/**
 * Retries `pgcm adopt` until it succeeds. The command fails for the first few seconds, because etcd still shows the old
 * primary as running.
 *
 * Each attempt gets a long timeout. With a short one, an attempt could write the record and then time out. Every retry
 * would fail after that, because `pgcm adopt` refuses to replace a valid record.
 */
async function adopt({ cluster }: Site, node: string): Promise<void> {
  const argv = asPostgres('pgcm', 'adopt', node);
  const adopted = async (): Promise<boolean> =>
    (await cluster.playground.exec(node, argv, { timeoutMs: limit })).status === 0;
  await eventually(adopted, { limit, every: 1_000, what: `pgcm adopt ${node} succeeds` });
}

/** @returns 't' or 'f', or an empty string if PostgreSQL does not answer */
async function isInRecovery(site: Site, node: string): Promise<string> {
  const { stdout } = await site.attempt(node, ...asPostgres('psql', '-XAtc', 'select pg_is_in_recovery()'));
  return stdout.trim();
}
