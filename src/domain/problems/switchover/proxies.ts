import type { WaitLimit } from '../../routing/wait-limits.js';
import { formatDuration } from '../../spans.js';
import type { Milliseconds } from '../../time.js';
import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';

type OnHost = { readonly host: string };
type Failed = OnHost & { readonly error: ForeignText };
type Seen = OnHost & { readonly since: string };
type Expiry = { readonly expiry: Milliseconds | 'never' };
type Limits = { readonly limits: readonly WaitLimit[] };

const MOST_NAMES = 5;

export function firstNames(all: readonly string[]): string {
  const names = [...new Set(all)];
  return names.slice(0, MOST_NAMES).join(', ') + (names.length > MOST_NAMES ? ' and more' : '');
}

const seeLog = (host: string): string => `see the log of pgcm proxy on ${host}`;
const awaitPrimary = (host: string): string =>
  `promote no member by hand: a failover may be under way. If pgcm status shows a working primary, the log of pgcm proxy on ${host} shows why the proxy does not reach it`;
const vanished = ({ host, since }: Seen): string =>
  `this proxy on ${host || 'an unknown host'} is not registered now; it last registered at ${since || 'an unknown time'}`;
const longestPause = ({ expiry }: Expiry): string =>
  `a pause can last as long as pause-expiry (${expiry === 'never' ? 'no limit' : formatDuration(expiry)})`;
const shortLimits = ({ limits }: Limits, wait: string, option: string): [string, string] => [
  `PgBouncer counts a client's wait towards ${firstNames(limits.map(({ setting, entry, limit }) => `${setting}${entry && ` of ${entry}`} (${formatDuration(limit)})`))}, and then disconnects it, but ${wait}`,
  `raise that limit in PgBouncer's template or NAME.local.ini, or lower ${option}`,
];

// prettier-ignore
export const proxyFinding = findings({
  'stale-proxy': {
    'proxy-bouncer-gone': ({ host, error }: Failed) => [error.text, `start PgBouncer on ${host}, usually with: systemctl start pgbouncer`],
    'proxy-route-failed': ({ host, error }: Failed) => [error.text, seeLog(host)],
    'proxy-without-route': ({ host }: OnHost) => ['this proxy has not sent its clients to any primary yet', seeLog(host)],
    'proxy-route-outdated': (route: Record<'host' | 'address' | 'revision' | 'published' | 'publishedRevision', string>) => [`this proxy sends clients to ${route.address} (revision ${route.revision}), but the published primary is ${route.published} (revision ${route.publishedRevision})`, seeLog(route.host)],
  },
  'clients-held': {
    'proxy-holds-clients': ({ host, error }: Failed) => [`the clients of this proxy wait, because the proxy finds no primary: ${error.text}`, awaitPrimary(host)],
    'proxy-hold-over': ({ host, error }: Failed) => [`the clients of this proxy get errors, because the proxy has found no primary for longer than hold-timeout: ${error.text}`, awaitPrimary(host)],
  },
  'bouncer-silent': { 'bouncer-console-silent': ({ name, error }: { name: string; error: ForeignText }) => [`PgBouncer ${name}: ${error.text}`, 'start this PgBouncer'] },
  'pause-failed': { 'proxy-pause-failed': ({ host, error }: Failed) => [`this proxy could not pause its clients: ${error.text}`, seeLog(host)] },
  'unread-proxy': { 'proxy-record-unread': ({ error }: { error: ForeignText }) => [error.text, 'update and restart this proxy, or remove its key from etcd'] },
  'session-pooling': { 'bouncer-pools-sessions': ({ name, databases }: { name: string; databases: readonly string[] }) => [`PgBouncer ${name} uses session pooling for ${databases.join(', ')}, so a pause waits until the clients of these databases disconnect`, 'set pool_mode = transaction for these databases'] },
  'query-wait-timeout': { 'query-wait-below-pause': (bouncer: Expiry & { name: string; limit: Milliseconds }) => [`PgBouncer ${bouncer.name} disconnects clients that wait longer than its query_wait_timeout (${formatDuration(bouncer.limit)}), but ${longestPause(bouncer)}`, 'raise query_wait_timeout, or lower pause-expiry'] },
  'wait-limit': {
    'wait-limit-below-pause': (values: Limits & Expiry) => shortLimits(values, longestPause(values), 'pause-expiry'),
    'wait-limit-below-hold': (values: Limits & { hold: Milliseconds }) => shortLimits(values, `after the loss of the primary, clients can wait as long as hold-timeout (${formatDuration(values.hold)})`, 'hold-timeout'),
  },
  'login-closed': { 'closed-logins-in-pools': ({ logins }: { logins: readonly { about: string; why: ForeignText }[] }) => [`PgBouncer still has connections for logins that PostgreSQL now refuses: ${firstNames(logins.map(({ about, why }) => `${about} (${why.text})`))}. Their clients work only until these connections end, at the latest in a switchover`, 'if they are still needed, allow the login again'] },
  'vanished-proxy': {
    'proxy-vanished': (seen: Seen, id) => [`${vanished(seen)}; a switchover would not pause the clients of this proxy's PgBouncer`, `start this proxy; if it was removed for good, run: pgcm cleanup --forget-proxy ${id}`],
    'node-proxy-vanished': (seen: Seen, id) => [`${vanished(seen)}; in a switchover, the clients of this proxy's PgBouncer would wait for the whole pause-expiry, because nothing would send them to the new primary`, `start this proxy; if you now use another program to configure this PgBouncer, run: pgcm cleanup --forget-proxy ${id}`],
  },
  'app-host-off': { 'app-host-shut-down': ({ at, hasMissedCa }: { at: string; hasMissedCa: boolean }, id) => [`this application host was shut down at ${at}`, hasMissedCa ? 'it has missed the new CA, and must join again: see docs/certificates.md' : `if it is gone for good, run: pgcm remove ${id}`] },
  'leftover-request': { 'leftover-pause-request': ({ run }: { run: string }) => [`etcd still has a request to pause all clients, left by switchover ${run}`, 'run: pgcm cleanup'] },
  'leftover-pause': { 'leftover-pause': ({ run }: { run: string }, id) => [`proxy ${id} still pauses its clients for switchover ${run}`, 'run: pgcm cleanup'] },
});
