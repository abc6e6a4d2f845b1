import type { BouncerDatabase } from '../../../domain/routing/bouncer.js';
import type { Milliseconds } from '../../../domain/time.js';
import { withTimeout } from '../../../util/time/deadline.js';
import type { PgBouncerConnections } from '../connections.js';
import { quoted, type ConsoleClient, type ConsoleRow } from '../console-connection.js';

/** How long open transactions get before their database changes to sessions. */
const TRANSACTIONS: Milliseconds = 5_000;

export interface ChangingBouncer {
  readonly admin: Pick<ConsoleClient, 'ask' | 'askPatiently'>;
  readonly connections: Pick<PgBouncerConnections, 'killClient'>;
  /** Whether a pause of the proxy is in force. It ends with a RESUME of everything. */
  readonly isPaused: () => boolean;
  readonly reload: () => Promise<void>;
}

/** The databases whose clients change between sessions and pooling, by the new mode. */
export function changedModes(
  databases: readonly BouncerDatabase[],
  usualMode: string,
  sessions: ReadonlyMap<string, boolean>,
): Readonly<Record<'toSessions' | 'toPooling', readonly string[]>> {
  const changing = (to: boolean): readonly string[] =>
    databases
      .filter(({ poolMode = usualMode }) => (poolMode === 'session') !== to)
      .flatMap(({ name }) => ((sessions.get(name) ?? sessions.get('*')) === to ? name : []));
  return { toSessions: changing(true), toPooling: changing(false) };
}

/**
 * Reloads a file with other modes. PgBouncer applies those to its connected clients, which would go on with a part of
 * their state. So a session is closed, and so is a pooled client whose prepared statements only PgBouncer knows.
 */
export async function reloadWithModes(
  { admin, connections, isPaused, reload }: ChangingBouncer,
  { toSessions, toPooling }: ReturnType<typeof changedModes>,
  signal: AbortSignal,
): Promise<void> {
  const losesState = ({ database, link, prepared_statements: prepared }: ConsoleRow): boolean =>
    toPooling.includes(String(database)) ||
    (toSessions.includes(String(database)) && (Boolean(link) || Number(prepared) > 0));
  const losers = async (): Promise<readonly ConsoleRow[]> =>
    (await admin.ask('SHOW CLIENTS', signal)).filter((row) => row['id'] !== undefined && losesState(row));
  const kill = async (clients: readonly ConsoleRow[]): Promise<void> => {
    for (const { id } of clients) await connections.killClient(String(id), signal);
  };
  // An open transaction would keep its connection, which leads past the relay. A PAUSE stays in force after its time.
  const [limit, never] = [withTimeout(signal, TRANSACTIONS), new AbortController().signal];
  const pause = (name: string): Promise<unknown> =>
    admin.askPatiently(`PAUSE ${quoted(name)}`, limit, () => undefined);
  try {
    await Promise.allSettled(toSessions.map(pause));
    await kill(await losers());
    await reload();
    // These have come meanwhile, and have the old welcome.
    await kill((await losers()).filter(({ database }) => toPooling.includes(String(database))));
  } finally {
    if (!isPaused())
      await Promise.allSettled(toSessions.map((name) => admin.ask(`RESUME ${quoted(name)}`, never)));
  }
}
