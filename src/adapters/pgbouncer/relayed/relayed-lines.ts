import { z } from 'zod';
import type { LaneRoute, LaneServer } from '../../../domain/routing/relay.js';
import { unlessThrown } from '../../../util/outcomes.js';
import { settingsOf, withEntries, type Parameter } from '../endpoints/derive.js';
import { iniItems } from '../ini-syntax.js';
import { connectionValue, databaseEntries } from '../ini.js';

/** What the relay changes in the file of a PgBouncer. */

const USUAL_PORT = '5432';

/** This comment says where the relay leads, for those who have only the file. */
const RECORD = '; Through the relay: ';

const place = z.object({ host: z.string(), port: z.number() });
const record = z.object({ socket: place, to: place });

/** @param hosts those that the lines for this cluster have in `host=` */
export function laneRouteOf(ini: string, hosts: readonly string[]): LaneRoute {
  const line = databaseEntries(ini).find(([, one]) => connectionValue(one, 'host') === hosts.join());
  const port = Number(connectionValue(line?.[1] ?? '', 'port') ?? USUAL_PORT);
  const included = iniItems(ini).find((item) => item.kind === 'include');
  return {
    servers: hosts.map((host) => ({ host, port })),
    settings: { ...settingsOf(ini), ...(included && { '%include': included.path }) },
  };
}

function moved(
  ini: string,
  from: LaneServer,
  to: LaneServer,
  isMeant: (given: ReadonlyMap<string, string>) => boolean = () => true,
): string {
  return withEntries(ini, 'databases', (parameters): readonly Parameter[] => {
    const given = new Map(parameters);
    const valueOf = (name: string): string | undefined => given.get(name)?.replaceAll("'", '');
    const leadsThere = valueOf('host') === from.host && Number(valueOf('port') ?? USUAL_PORT) === from.port;
    if (!leadsThere || !isMeant(given)) return parameters;
    return [...given.set('host', to.host).set('port', String(to.port))];
  });
}

/** Points the lines of this route to the relay's socket. They then stay the same in a move. */
export function throughRelay(
  ini: string,
  { servers }: LaneRoute,
  socket: LaneServer,
  givesSessions?: (given: ReadonlyMap<string, string>) => boolean,
): string {
  const [first] = servers;
  if (first === undefined) return ini;
  const to = { host: servers.map(({ host }) => host).join(), port: first.port };
  return `${RECORD}${JSON.stringify({ socket, to })}\n${moved(ini, to, socket, givesSessions)}`;
}

/** The file as if PgBouncer led to the relay's servers directly. */
export function pastRelay(ini: string): string {
  const line = ini.split('\n').find((one) => one.startsWith(RECORD));
  const found = line && unlessThrown(() => record.parse(JSON.parse(line.slice(RECORD.length))));
  return found ? moved(ini, found.socket, found.to) : ini;
}
