import { BOUNCER_GONE, type BouncerInspection } from '../../domain/checks/inspection.js';
import { isLeftOut, type CaChange, type HostReport } from '../../domain/operations/upkeep.js';
import type { ProxyState, SeenProxy } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { shortName } from '../absence.js';
import { closedLoginFindings, pauseLimitFindings } from '../client-limits.js';
import { labelOf, pausedProxies, valueOf, type Facts } from '../observe.js';
import { isOnLostHost } from './absent.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

/**
 * Reports proxies that have an outdated route, find no primary, or cannot reach their PgBouncer. `isLeftover` returns
 * whether the switchover with the given id has ended.
 */
export function proxyFindings(facts: Facts, isLeftover: (run: string) => boolean): readonly Finding[] {
  return livingProxies(facts).flatMap((proxy) => [
    // During a switchover, a paused proxy may still have the address of the old primary. This is not a problem.
    ...(proxy.pause.kind === 'paused' && !isLeftover(proxy.pause.request) ? [] : stale(proxy, facts)),
    ...holding(proxy),
    ...silentBouncers(proxy.id, proxy.bouncers),
  ]);
}

function livingProxies(facts: Facts): readonly ProxyState[] {
  return (valueOf(facts.proxies)?.proxies ?? []).filter((proxy) => !isOnLostHost(proxy, facts));
}

function stale({ id, host, route, error }: ProxyState, facts: Facts): readonly Finding[] {
  const wayOut = error.includes(BOUNCER_GONE)
    ? `start PgBouncer on ${host}, usually with: systemctl start pgbouncer`
    : `see the log of pgcm proxy on ${host}`;
  if (error !== '') return [finding('stale-proxy', id, error, wayOut)];
  const published = valueOf(facts.route);
  if (published?.kind !== 'route') return [];
  const { address, revision } = published.route;
  if (route?.revision === revision && route.address === address) return [];
  const text =
    route === undefined
      ? 'this proxy has not sent its clients to any primary yet'
      : `this proxy sends clients to ${route.address} (revision ${route.revision}), but the published primary is ${address} (revision ${revision})`;
  return [finding('stale-proxy', id, text, wayOut)];
}

/**
 * Reports a proxy that cannot find a primary. If the cluster does have one, it is probably unreachable from the proxy's
 * host.
 */
function holding({ id, host, hold }: ProxyState): readonly Finding[] {
  if (hold.kind === 'none') return [];
  const text =
    hold.kind === 'held'
      ? 'the clients of this proxy wait, because the proxy finds no primary'
      : 'the clients of this proxy get errors, because the proxy has found no primary for longer than hold-timeout';
  const wayOut = `start a primary; if there is one already, the log of pgcm proxy on ${host} shows why the proxy does not reach it`;
  return [finding('clients-held', id, `${text}: ${hold.why}`, wayOut)];
}

function silentBouncers(subject: string, bouncers: readonly BouncerInspection[]): readonly Finding[] {
  return bouncers
    .filter(({ error }) => error !== '')
    .map(({ name, error }) =>
      finding('bouncer-silent', subject, `PgBouncer ${name}: ${error}`, 'start this PgBouncer'),
    );
}

/** Proxies that report that they could not pause their clients. */
export function failedPauseFindings({ proxies }: Facts): readonly Finding[] {
  return (valueOf(proxies)?.proxies ?? []).flatMap(({ id, host, pause }) =>
    pause.kind === 'failed'
      ? [
          finding(
            'pause-failed',
            id,
            `this proxy could not pause its clients: ${pause.error}`,
            `see the log of pgcm proxy on ${host}`,
          ),
        ]
      : [],
  );
}

/** Problems that could make a pause fail, or harm clients during the pause. */
export function pauseFindings(
  facts: Facts,
  expiry: Milliseconds | 'never',
  isOutage = false,
): readonly Finding[] {
  const { problems = [] } = valueOf(facts.proxies) ?? {};
  const alone = nodesWithoutProxy(facts);
  const all = [...livingProxies(facts).map(({ id, bouncers }) => ({ subject: id, bouncers })), ...alone];
  return [
    ...problems.map((text) =>
      finding('unread-proxy', '', text, 'update and restart this proxy, or remove its key from etcd'),
    ),
    ...alone.flatMap(({ subject, bouncers }) => silentBouncers(subject, bouncers)),
    ...all.flatMap(({ subject, bouncers }) => bouncers.flatMap((one) => settings(subject, one, expiry))),
    ...pauseLimitFindings(livingProxies(facts), expiry, isOutage),
    ...closedLoginFindings(livingProxies(facts)),
  ];
}

function settings(
  subject: string,
  { name, sessionPooled, queryWaitTimeout = 0 }: BouncerInspection,
  expiry: Milliseconds | 'never',
): readonly Finding[] {
  const findings: Finding[] = [];
  if (sessionPooled.length > 0) {
    const text = `PgBouncer ${name} uses session pooling for ${sessionPooled.join(', ')}, so a pause waits until the clients of these databases disconnect`;
    findings.push(
      finding('session-pooling', subject, text, 'set pool_mode = transaction for these databases'),
    );
  }
  if (queryWaitTimeout > 0 && (expiry === 'never' || queryWaitTimeout < expiry)) {
    const longest = expiry === 'never' ? 'no limit' : formatDuration(expiry);
    const text = `PgBouncer ${name} disconnects clients that wait longer than its query_wait_timeout (${formatDuration(queryWaitTimeout)}), but a pause can last as long as pause-expiry (${longest})`;
    const wayOut = 'raise query_wait_timeout, or lower pause-expiry';
    findings.push(finding('query-wait-timeout', subject, text, wayOut));
  }
  return findings;
}

/**
 * Reports proxies whose registration in etcd has disappeared, usually because they are down. On an application host, a
 * switchover cannot pause the clients without the proxy. On a Postgres node, `pgcm supervise` pauses the clients
 * instead, but only the proxy can point PgBouncer to the new primary.
 */
export function vanishedFindings(facts: Facts): readonly Finding[] {
  const alone = new Set(nodesWithoutProxy(facts).map(({ subject }) => shortName(subject)));
  const unexplained = vanishedProxies(facts).filter((proxy) => !isOnLostHost(proxy, facts));
  return unexplained.map(({ id, host, since }) => {
    const report = (facts.hosts && valueOf(facts.hosts))?.find(({ shutDown }) => shutDown?.proxy === id);
    if (report !== undefined) return hostOff(id, report, valueOf(facts.coordination)?.caChange);
    const what = `this proxy on ${host || 'an unknown host'} is not registered now; it last registered at ${since || 'an unknown time'}`;
    if (host === '' || !alone.has(shortName(host))) {
      const text = `${what}; a switchover would not pause the clients of this proxy's PgBouncer`;
      return notice(
        'vanished-proxy',
        id,
        text,
        `start this proxy; if it was removed for good, run: pgcm cleanup --forget-proxy ${id}`,
      );
    }
    const text = `${what}; in a switchover, the clients of this proxy's PgBouncer would wait for the whole pause-expiry, because nothing would send them to the new primary`;
    const wayOut = `start this proxy; if you now use another program to configure this PgBouncer, run: pgcm cleanup --forget-proxy ${id}`;
    return finding('vanished-proxy', id, text, wayOut);
  });
}

function hostOff(proxy: string, report: HostReport, change: CaChange | undefined): Finding {
  const wayOut =
    change !== undefined && change.phase !== 'trust' && isLeftOut(change, report)
      ? 'it has missed the new CA, and must join again: see docs/certificates.md'
      : `if it is gone for good, run: pgcm remove ${proxy}`;
  return notice(
    'app-host-off',
    proxy,
    `this application host was shut down at ${report.shutDown?.at}`,
    wayOut,
  );
}

export function vanishedProxies({ proxies, seen }: Facts): readonly SeenProxy[] {
  const listing = valueOf(proxies);
  // etcd did not return the list of registered proxies, so pgcm cannot tell which are missing.
  if (listing === undefined) return [];
  const registered = new Set(listing.proxies.map(({ id }) => id));
  return (valueOf(seen) ?? []).filter(({ id }) => !registered.has(id));
}

/** Returns the nodes that have no registered proxy, with their PgBouncers. */
function nodesWithoutProxy(facts: Facts): readonly {
  readonly subject: string;
  readonly bouncers: readonly BouncerInspection[];
}[] {
  const registered = new Set(valueOf(facts.proxies)?.proxies.map(({ id }) => id));
  return facts.nodes.flatMap((node) => {
    const inspection = valueOf(node.inspection);
    if (inspection === undefined || registered.has(inspection.proxy)) return [];
    return [{ subject: labelOf(node), bouncers: inspection.bouncers }];
  });
}

/**
 * Reports what a finished switchover has left behind: its pause request in etcd, and proxies that are still paused.
 * @param isLeftover returns whether the switchover with the given id has ended
 */
export function leftoverPauses(facts: Facts, isLeftover: (run: string) => boolean): readonly Finding[] {
  const request = valueOf(facts.request);
  const wayOut = 'run: pgcm cleanup';
  return [
    ...(request !== undefined && isLeftover(request.id)
      ? [
          finding(
            'leftover-request',
            '',
            `etcd still has a request to pause all clients, left by switchover ${request.id}`,
            wayOut,
          ),
        ]
      : []),
    ...pausedProxies(facts)
      .filter(({ run }) => isLeftover(run))
      .map(({ id, run }) =>
        finding('leftover-pause', '', `proxy ${id} still pauses its clients for switchover ${run}`, wayOut),
      ),
  ];
}
