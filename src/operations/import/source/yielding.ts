import type { ImportServer } from '../servers.js';
import { OWN, literal } from '../servers.js';
import type { Milliseconds } from '../../../domain/time.js';
import type { ImportTask } from '../task.js';
import { withLinkedSignal, sleep } from '../../../util/time/deadline.js';

/**
 * A statement such as ALTER TABLE waits for the import's locks, and every later query of that table waits behind it. So
 * the import ends its own session, and repeats the work.
 */

/**
 * The loop runs in the server, because after a break of the network, the locks stay there while pgcm cannot reach it.
 * It ends with the import's last session, not counting the stream of changes, which locks no table.
 *
 * Short work gets two seconds to finish. Long work yields at once, for a migration that has a lock_timeout.
 */
const guard = (tag: string): string => `
  DO $$ DECLARE own int[]; blocker record; BEGIN LOOP
    own := ARRAY(SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND usename = current_user
      AND (application_name = ${literal(tag)} OR application_name = '${OWN}' AND query NOT LIKE 'START_REPLICATION%'));
    EXIT WHEN own = '{}';
    FOR blocker IN
      WITH waiting AS MATERIALIZED (SELECT * FROM pg_locks WHERE NOT granted AND pid <> ALL (own))
      SELECT DISTINCT ON (a.pid) a.pid, relation FROM waiting w, unnest(pg_blocking_pids(w.pid)) b (pid), pg_stat_activity a
      WHERE a.pid = b.pid AND a.pid = ANY (own) AND (waitstart < now() - interval '2 s' OR xact_start < now() - interval '10 s')
    LOOP
      PERFORM pg_terminate_backend(blocker.pid);
      RAISE INFO '%', coalesce('a lock on ' || blocker.relation::regclass, 'the end of older snapshots');
    END LOOP;
    PERFORM pg_sleep(0.25);
    COMMIT;
  END LOOP; END $$`;

const GUARD_TAG = 'pgcm import guard';
const RESTART_DELAY: Milliseconds = 500;

/** While `work` runs, no session in this database of `server` waits long for the import. `work` can ask how often it has yielded. */
export async function yielding<T>(
  { say, signal }: ImportTask,
  server: ImportServer,
  database: string,
  work: (yields: () => number) => Promise<T>,
): Promise<T> {
  const told = new Set<string>();
  let yields = 0;
  const onInfo = (need: string): void => {
    yields += 1;
    if (told.has(need)) return;
    told.add(need);
    void say(
      `yielding to a session in ${database} on ${server.title}, which needs ${need}. pgcm tries that table again`,
    ).catch(() => undefined);
  };
  const guarding = server.fork({ tag: GUARD_TAG, onInfo });
  const ended = new AbortController();
  const running = withLinkedSignal(signal, ended.signal, async (on) => {
    // `work` reports a server that cannot be reached.
    do await guarding.rows(database, guard(server.tag)).catch(() => undefined);
    while ((await sleep(RESTART_DELAY, on)) !== 'aborted');
  });
  try {
    const result = await work(() => yields);
    ended.abort();
    // After an error, the loop goes on for as long as a session of the import is left.
    await server
      .rows(
        database,
        `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND usename = current_user AND application_name = $1`,
        GUARD_TAG,
      )
      .catch(() => undefined);
    return result;
  } finally {
    ended.abort();
    guarding.close();
    await running;
  }
}
