import { z } from 'zod';
import type { Detour } from '../../../domain/operations/import.js';
import { poolRulesOf, sessionLimit } from '../../../domain/operations/spec-pools.js';
import type { LaneDetour, LaneRoute, LaneServer } from '../../../domain/relay/lanes.js';
import { POOLED_OFFSET } from '../../../domain/relay/lanes.js';
import { isOwnReset } from '../../../domain/routing/session-reset.js';
import { unlessThrown } from '../../../util/outcomes.js';
import { settingsOf, withEntries, withSettings, type Parameter } from '../endpoints/derive.js';
import { isLongList, relayedEntry, relayedSettings, trackedByRelay } from '../endpoints/relayed-settings.js';
import { iniItems } from '../ini-syntax.js';
import { connectionValue, databaseEntries } from '../ini.js';
import { poolsIn } from '../pools/pool-lines.js';

/** Turns the file of a PgBouncer that leads to PostgreSQL into one whose sessions go through the relay. */

const USUAL_PORT = '5432';

/** A session must never wait for another session to end. */
const UNLIMITED: readonly Parameter[] = [
  ['pool_size', '1000000'],
  ['max_db_connections', '1000000'],
];

/** This comment says where the relay leads, for those who have only the file. */
const RECORD = '; Through the relay: ';

const record = z.object({ folder: z.string(), host: z.string(), port: z.number() });

export interface LaneSituation {
  /** `host=` of the lines for this cluster. Empty if the endpoint has no server. */
  readonly hosts: readonly string[];
  /** Where `withDetour` has pointed the imported databases. */
  readonly source: Detour['to'];
  readonly socket: LaneServer;
  readonly isUsable: boolean;
  /** Whether PgBouncer is 1.21 or later. */
  readonly isRecent: boolean;
  /** Its track_extra_parameters, if it is running. */
  readonly running: string | undefined;
  /**
   * Set if the file limits its sessions with max_client_conn. PgBouncer cannot leave room for other databases. So where the
   * relay can, it takes that limit over, and PgBouncer gets this one.
   */
  readonly mostClients?: number | undefined;
  /** Lines with this `dbname` only turn their clients away. */
  readonly refusal?: string | undefined;
  /** The part of a connect_query that `startup` replaces. */
  readonly replaced?:
    | { readonly query: string; readonly startup: Readonly<Record<string, string>> }
    | undefined;
}

export interface LaneText {
  readonly text: string;
  readonly route: LaneRoute;
  /** For each line, and for `*`: whether it gives sessions. */
  readonly sessions: ReadonlyMap<string, boolean>;
  /** Whether the relay has a part, or would have if it ran. */
  readonly needsRelay: boolean;
  /** Whether transaction pools lead through the relay too. */
  readonly hasPipes: boolean;
  /** Whether a PgBouncer with the long list of settings would drop them on one of its lines. */
  readonly needsShortList: boolean;
}

const bare = (value: string | undefined): string | undefined =>
  value?.replace(/^(['"])(.*)\1$/s, (_, quote: string, text: string) =>
    text.replaceAll(quote + quote, quote),
  );
const quoted = (text: string): string => `'${text.replaceAll("'", "''")}'`;

export function laneText(direct: string, situation: LaneSituation): LaneText {
  const { hosts, socket, isUsable, isRecent, running, replaced, mostClients } = situation;
  const settings = settingsOf(direct);
  const givesSessions = (settings['pool_mode'] ?? 'session') === 'session';
  const entries = [...databaseEntries(direct)];
  const ownLine = entries.find(([, line]) => connectionValue(line, 'host') === hosts.join())?.[1];
  const port = Number(connectionValue(ownLine ?? '', 'port') ?? USUAL_PORT);
  const servers = hosts.map((host) => ({ host, port }));
  const ways = new Map(entries.map(([name, line]) => [name, wayOf(name, line, port, situation)]));
  const sessions = new Map(
    entries.map(([name, line]) => [
      name,
      givesSessions && (connectionValue(line, 'pool_mode') ?? 'session') === 'session',
    ]),
  );
  const canRelayAll = isUsable && ways.values().every((way) => way !== 'direct');
  const hasLongList = isLongList(running) || (givesSessions && canRelayAll && isRecent);
  const isRelayed = (name: string): boolean =>
    isUsable &&
    !['direct', 'nowhere'].includes(ways.get(name) as string) &&
    (hasLongList || sessions.get(name) === true);

  const lines = withEntries(direct, 'databases', (parameters, key) => {
    const name = bare(key) ?? '';
    const [way, given] = [ways.get(name), new Map(parameters)];
    const isSession = sessions.get(name) === true;
    if (isSession) for (const [limit, value] of UNLIMITED) given.set(limit, value);
    if (!isRelayed(name)) return [...given];
    const target = `${bare(given.get('host')) ?? ''} ${bare(given.get('port')) ?? ''}`;
    const query = bare(given.get('connect_query')) ?? '';
    given.set('host', socket.host).set('port', String(socket.port + (isSession ? 0 : POOLED_OFFSET)));
    if (typeof way === 'object') given.set('dbname', quoted(way.name));
    // PgBouncer replaces the connections of a pool only if its line changes.
    if (!isSession) return [...given.set('connect_query', quoted(`${query}/* ${target} */`))];
    const rest =
      replaced && query.startsWith(replaced.query) ? query.slice(replaced.query.length + 2) : query;
    if (rest === '') given.delete('connect_query');
    else given.set('connect_query', quoted(rest));
    return relayedEntry([...given]);
  });

  const bouncer = { settings, isRecent, isAllRelayed: canRelayAll, running };
  const usual = settings['server_reset_query'] ?? 'DISCARD ALL';
  // The relay ends a session at its reset, so that must differ from what a client sends.
  const reset = givesSessions && !isOwnReset(usual) ? `/*released*/${usual}` : usual;
  const mostSessions =
    mostClients === undefined
      ? sessionLimit(poolRulesOf(poolsIn(direct).values), true)
      : Number(settings['max_client_conn']);
  // A session of PgBouncer's own ends with its client too.
  const ofSessions = {
    max_user_connections: 0,
    server_lifetime: 0,
    ...(canRelayAll &&
      mostClients !== undefined && { max_client_conn: Math.max(mostClients, 2 * mostSessions) }),
    ...(isUsable && relayedSettings(bouncer)),
    ...(isUsable && reset !== usual && { server_reset_query: reset }),
  };
  const text = givesSessions ? withSettings(lines, ofSessions, 'For sessions.') : lines;
  const included = iniItems(direct).find((item) => item.kind === 'include');
  const isAnyRelayed = ways.keys().some(isRelayed);
  const note = `${RECORD}${JSON.stringify({ folder: socket.host, host: hosts.join(), port })}\n`;
  return {
    text: isAnyRelayed ? note + text : text,
    sessions,
    needsRelay: givesSessions || hasLongList,
    hasPipes: sessions.entries().some(([name, isSession]) => !isSession && isRelayed(name)),
    needsShortList: !canRelayAll,
    route: {
      servers,
      reset,
      detours: [...ways.values()].filter((way) => typeof way === 'object'),
      settings: { ...settings, ...(included && { '%include': included.path }) },
      tracked: trackedByRelay(bouncer),
      startup: replaced?.startup ?? {},
      mostSessions,
    },
  };
}

/** How the relay can serve a line: with the lane's servers, with others, or not at all. */
function wayOf(
  name: string,
  line: string,
  ownPort: number,
  { hosts, source, refusal }: LaneSituation,
): 'lane' | 'direct' | 'nowhere' | LaneDetour {
  const [host = '', database = name] = [connectionValue(line, 'host'), connectionValue(line, 'dbname')];
  const port = Number(connectionValue(line, 'port') ?? USUAL_PORT);
  if (quoted(database) === refusal) return 'nowhere';
  if (host === hosts.join() && port === ownPort) return 'lane';
  const servers = host.split(',').map((one) => ({ host: one.trim(), port, database }));
  // At the end of an import, this detour goes away, and its sessions are carried to the database of that name.
  const imported = host === source?.host ? source.databases[source.sourceNames.indexOf(database)] : undefined;
  if (imported !== undefined) return { name: imported, servers };
  return name === '*' || !/^[\w:]/.test(host) ? 'direct' : { name: `pgcm:${name}`.slice(0, 63), servers };
}

/** The file as if the lines for this cluster led to the relay's servers directly. */
export function pastRelay(ini: string): string {
  const line = ini.split('\n').find((one) => one.startsWith(RECORD));
  const found = line && unlessThrown(() => record.parse(JSON.parse(line.slice(RECORD.length))));
  if (!found) return ini;
  return withEntries(ini, 'databases', (parameters) => {
    const given = new Map(parameters);
    const isOwn =
      given.get('host') === found.folder && bare(given.get('dbname'))?.startsWith('pgcm:') !== true;
    return isOwn ? [...given.set('host', found.host).set('port', String(found.port))] : parameters;
  });
}
