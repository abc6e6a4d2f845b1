import { asPostgres } from '../../playground/cluster.js';
import type { PlannedMistake } from './mistake-schedule.js';
import { trySql, type Mistake } from './mistake-tools.js';
import type { Site } from './site.js';
import { seconds } from './timeline.js';

/** Mistakes in SQL sessions. Each function returns undefined if it could not reach a suitable member. */

/** A session has room for the ids of 64 subtransactions. With more, a starting standby cannot accept connections. */
const savepoints = 100;
const tries = 20;
const pollMs = 100;

/** Opens a write transaction with many savepoints, and runs a checkpoint on every member. It commits after `ms`. */
export async function longTransaction(site: Site, ms: number): Promise<Mistake | undefined> {
  const primary = await site.primary();
  if (primary === undefined) return undefined;
  const sleep = `SELECT pg_sleep(${ms / 1_000})`;
  const work = `BEGIN; CREATE TEMPORARY TABLE steps (i int); ${'SAVEPOINT s; INSERT INTO steps VALUES (1); '.repeat(savepoints)}`;
  const psql = asPostgres(
    'psql',
    '-Xq',
    '-v',
    'ON_ERROR_STOP=1',
    '-d',
    'app',
    '-c',
    work,
    '-c',
    sleep,
    '-c',
    'COMMIT',
  );
  if ((await trySql(site, primary, 'SELECT pg_is_in_recovery()')) !== 'f') return undefined;
  await site.attempt(primary, 'sh', '-c', 'setsid "$@" </dev/null >/dev/null 2>&1 &', 'sh', ...psql);
  const isOpen = `SELECT count(*) > 0 FROM pg_stat_activity WHERE query = '${sleep}' AND backend_xid IS NOT NULL`;
  if (!(await becomesTrue(site, primary, isOpen))) return undefined;
  const position = await trySql(site, primary, 'CHECKPOINT', 'SELECT pg_current_wal_flush_lsn()');
  if (position === undefined) return undefined;
  // After a crash, a standby then starts from this checkpoint, too.
  const standbys = (await site.nodes()).filter((node) => node !== primary);
  await Promise.all(
    standbys.map(async (node) => {
      if (await becomesTrue(site, node, `SELECT pg_last_wal_replay_lsn() >= '${position}'`))
        await trySql(site, node, 'CHECKPOINT');
    }),
  );
  return {
    description: `a transaction with ${savepoints} savepoints stays open on ${primary} for ${seconds(ms)}, across a checkpoint`,
  };
}

async function becomesTrue(site: Site, node: string, query: string): Promise<boolean> {
  for (let count = 0; count < tries; count++) {
    const answer = await trySql(site, node, query);
    if (answer !== 'f') return answer === 't';
    await site.wait(pollMs);
  }
  return false;
}

/** The administrator resumes the replay later, because pgcm cannot know whether the pause is still wanted. */
export async function pauseReplay(
  site: Site,
  { draws: [which = 0] }: PlannedMistake,
): Promise<Mistake | undefined> {
  const node = await site.standby(which);
  if (node === undefined) return undefined;
  const started = await trySql(site, node, 'SELECT pg_postmaster_start_time() FROM pg_wal_replay_pause()');
  if (started === undefined) return undefined;
  // A restart ends the pause. If replay is paused again after that, then pgcm must deal with it.
  const resume = `SELECT 'resumed', pg_wal_replay_resume() WHERE pg_is_in_recovery() AND pg_postmaster_start_time() = '${started}'`;
  return {
    description: `replay is paused on ${node}`,
    end: async () => {
      const answer = await trySql(site, node, resume);
      if (answer === undefined) return undefined;
      return answer === ''
        ? `a restart or a promotion has ended the pause on ${node}`
        : `replay was resumed on ${node}`;
    },
  };
}
