import type { Playground } from '../../playground/client.js';
import type { Missing } from '../../playground/cluster.js';
import type { HostStatus } from '../../playground/protocol.js';
import { isPrimary, sql, waitUntilNothingMissing } from './cluster.js';
import { patient } from './patience.js';
import { messageOf } from '../../playground/errors.js';
import { isBarrier } from '../../src/domain/replication/synchronous-names.js';

const protectedWithinMs = 30_000;

/** Returns the running node that accepts writes. Throws if there is no such node, or more than one. */
export async function primaryOf(playground: Playground): Promise<HostStatus> {
  const nodes = (await playground.hosts('postgres')).filter(({ power }) => power === 'on');
  const answers = await Promise.all(nodes.map(({ name }) => isPrimary(playground, name)));
  const [first, second] = nodes.filter((_, index) => answers[index]);
  if (first === undefined) throw new Error('no node is the primary');
  if (second !== undefined) throw new Error(`there are two primaries: ${first.name} and ${second.name}`);
  return first;
}

/**
 * Checks that all other nodes stream from the primary, and that at least one of them is synchronous. If so, returns
 * undefined. Otherwise, returns what is missing, as text that completes the message "waiting for ...".
 */
export async function missingReplication(playground: Playground): Promise<Missing> {
  const primary = await primaryOf(playground);
  const standbys = (await playground.hosts('postgres')).length - 1;
  const query =
    "select count(*), count(*) filter (where sync_state in ('sync', 'quorum')) from pg_stat_replication where state = 'streaming'";
  const [streaming = 0, sync = 0] = (await sql(playground, primary.name, query))
    .trim()
    .split('|')
    .map(Number);
  if (streaming < standbys) {
    return `the standbys to stream from ${primary.name} (${streaming} of ${standbys} stream now)`;
  }
  return sync < 1 ? 'a synchronous standby' : undefined;
}

/**
 * Waits until the primary has a synchronous standby again. Making one can stall commits, so the clients must keep
 * writing until then. Some clusters need a repair first, which is why a timeout is only a warning.
 */
export async function waitUntilProtected(
  playground: Playground,
  { print, signal }: { readonly print: (line: string) => void; readonly signal: AbortSignal },
): Promise<void> {
  const query = `select current_setting('synchronous_standby_names') from pg_stat_replication
    where state = 'streaming' and sync_state in ('sync', 'quorum')`;
  const check = async (): Promise<Missing> => {
    const names = await sql(playground, (await primaryOf(playground)).name, query);
    return names === '' || isBarrier(names) ? 'a synchronous standby' : undefined;
  };
  try {
    await waitUntilNothingMissing(check, patient(playground, protectedWithinMs), signal);
  } catch (error) {
    signal.throwIfAborted();
    print(`  the total wait and the second stall of this run may be too low: ${messageOf(error)}`);
  }
}
