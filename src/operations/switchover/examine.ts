import { parseAddress } from '../../domain/address.js';
import { events } from '../../domain/events.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { isOnLostHost } from '../../checks/findings/absent.js';
import { blockingFindings, switchoverFindings } from '../../checks/findings/all.js';
import { chooseTarget } from '../../checks/findings/standbys.js';
import { addressOf, ask, observe, primaryNode, REHEARSAL_TIMEOUT, valueOf } from '../../checks/observe.js';
import type { Facts, Timeouts } from '../../checks/observe.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import type { PlannedMove, SwitchoverContext, SwitchoverOptions } from './context.js';
import { searchLosses } from './losses.js';
import { forecastFindings } from './forecast.js';
import { rehearsalKinds } from '../../checks/findings/rehearsal.js';
import { findingKinds, rowOf, type KindRow } from '../../domain/checks/finding-kinds.js';
import { describeFinding, type Finding } from '../../domain/checks/finding.js';
import { extendedBy, spanOf, withSpan } from '../../util/time/limits.js';
import { addition, withTextOf } from '../../domain/problems/switchover/additions.js';
import { Refusal } from './pipeline.js';

/**
 * The time limit for inspecting a node. An inspection gets more time than a health check, because it also waits for
 * each standby to reply to the primary. This wait can take about 2 s. Inspections normally run before clients are
 * paused, so clients do not notice the delay.
 */
export function inspectionTimeout({ healthCheckTimeout }: SwitchoverOptions): Limit {
  return extendedBy(healthCheckTimeout, 3_000);
}

export function observeCluster(
  context: SwitchoverContext,
  rehearsals: Pick<Timeouts, 'rehearsalAge' | 'thorough'>,
  signal: AbortSignal,
): Promise<Facts> {
  const { apis, routes, topology, proxies, history, lockView, coordination, alarms, options } = context;
  const { probeHost: probe } = context;
  const absences = probe && { probe, known: context.facts?.absent ?? [] };
  return observe(
    { apis, routes, topology, proxies, history, lockView, coordination, alarms, absences },
    {
      etcd: options.etcdTimeout,
      inspection: inspectionTimeout(options),
      health: options.healthCheckTimeout,
      patience: options.patience,
      ...rehearsals,
    },
    signal,
  );
}

/** If the proxies take this much longer than the members, the members are asked again. */
const STILL_FRESH: Milliseconds = 200;

/**
 * Reads the state of the cluster once. Sets `context.facts` (that state), `context.findings` (any problems), and
 * `context.plan` (the old and the new primary).
 * @param rehearsalAge see `Timeouts`
 * @param atProxies runs meanwhile. The state of the proxies is read after it
 * @returns the findings that block the switchover
 */
export async function examine(
  context: SwitchoverContext,
  signal: AbortSignal,
  rehearsalAge?: Milliseconds,
  atProxies?: () => Promise<unknown>,
): Promise<readonly Finding[]> {
  const { proxies, options, ofCaller = [] } = context;
  if (blockingFindings(ofCaller, options).length > 0) return (context.findings = ofCaller);
  const observing = observeCluster(context, { rehearsalAge }, signal);
  const listing = atProxies?.().then(() =>
    ask((on) => proxies.list(on), 'etcd', options.etcdTimeout, signal),
  );
  const [facts, observedAt, listed] = await Promise.all([observing, observing.then(monotonic), listing]);
  if (listed !== undefined && monotonic() - observedAt > STILL_FRESH)
    return examine(context, signal, rehearsalAge);
  context.facts = { ...facts, proxies: listed ?? facts.proxies };
  context.findings = [
    ...switchoverFindings(context.facts, options, context.holder.id),
    ...ofCaller,
    ...(await searchLosses(context, context.facts, inspectionTimeout(options), signal)),
  ];
  context.plan = planFrom(context);
  // Another obstacle would spoil the forecast, and is the better explanation.
  if (blockingFindings(context.findings, options).length === 0)
    context.findings = [
      ...context.findings,
      ...(await forecastFindings(context, inspectionTimeout(options), signal)),
    ];
  return blockingFindings(context.findings, options);
}

/**
 * The kinds of findings that mark a proxy or node as possibly unable to pause its clients. With --force, the switchover
 * does not wait for such a proxy or node to pause.
 */
const exempting: ReadonlySet<string> = new Set(['stale-proxy', 'bouncer-silent', 'clients-held']);

function planFrom({ facts, options, findings }: SwitchoverContext): PlannedMove | undefined {
  const primary = facts && primaryNode(facts);
  const target = facts && chooseTarget(facts, options);
  const postgres = primary && valueOf(primary.inspection)?.postgres;
  if (facts === undefined || primary === undefined || target === undefined || postgres === undefined) {
    return undefined;
  }
  const address = addressOf(facts, target);
  const faulty = findings.filter(({ kind }) => exempting.has(kind)).flatMap(({ hosts }) => hosts);
  const lost = (valueOf(facts.proxies)?.proxies ?? []).filter((proxy) => isOnLostHost(proxy, facts));
  return {
    primary: primary.name,
    timeline: postgres.timeline,
    ...(postgres.accessCause !== undefined && { withoutLogin: true }),
    target,
    targetAddress: address === undefined ? undefined : parseAddress(address),
    exempt: new Set([...faulty, ...lost.map(({ id }) => id)]),
  };
}

/** The primary ends the walsender of a dead host by itself, within this time. */
const LOST_WALSENDER: Milliseconds = 5_000;

function patienceFor({ kind, hosts }: Finding, { facts, held }: SwitchoverContext): Milliseconds {
  // The other job may need the lock for a switchover of its own.
  if (kind === 'other-job' && held !== undefined) return 0;
  const isLost =
    facts?.absent?.some(({ member, down }) => hosts.includes(member) && down === 'host') === true;
  return kind === 'stale-walsender' && isLost ? LOST_WALSENDER : (rowOf(kind).wait ?? 0);
}

const INTERVAL: Milliseconds = 300;

/** The longest time that `examineUntilSettled` takes. */
export function settleTimeout(options: SwitchoverOptions): Limit {
  return withSpan(
    options.healthCheckTimeout,
    Math.max(...Object.values<KindRow>(findingKinds).map(({ wait = 0 }) => wait)) +
      4 * (spanOf(inspectionTimeout(options)) + (options.patience ?? 0)) +
      REHEARSAL_TIMEOUT +
      2 * spanOf(options.etcdTimeout),
  );
}

/**
 * Examines the cluster repeatedly until no finding blocks the switchover. Gives up if a blocking finding cannot
 * disappear by itself, or has not disappeared in time.
 * @param atProxies runs beside the first examination
 * @returns the findings that still block the switchover
 */
export async function examineUntilSettled(
  context: SwitchoverContext,
  signal: AbortSignal,
  atProxies?: () => Promise<unknown>,
): Promise<readonly Finding[]> {
  let startedAt = monotonic();
  // The wait for the proxies must not use up the patience with a finding.
  const first = atProxies && (() => atProxies().then(() => (startedAt = monotonic())));
  let logged = '';
  for (let meanwhile = first; ; meanwhile = undefined) {
    // Only the rehearsal under the lock counts, because only then do the proxies repeat theirs.
    const isLocked = context.held !== undefined;
    const found = await examine(context, signal, isLocked ? 0 : undefined, meanwhile);
    const refusals = found.filter(({ kind }) => isLocked || !rehearsalKinds.has(kind));
    if (refusals.length === 0) return refusals;
    const waited = monotonic() - startedAt;
    if (refusals.some((finding) => waited >= patienceFor(finding, context))) {
      return logged === '' ? refusals : addWaited(context, refusals, waited);
    }
    const reasons = refusals.map(describeFinding).join('; ');
    if (reasons !== logged) context.log.info(events.checkWaiting, {}, reasons);
    logged = reasons;
    await sleep(INTERVAL, signal);
  }
}

/** Appends "pgcm waited ..." to each blocking finding that pgcm has waited for. */
function addWaited(
  context: SwitchoverContext,
  refusals: readonly Finding[],
  waited: Milliseconds,
): readonly Finding[] {
  const rounded = Math.round(waited / 100) * 100;
  context.findings = context.findings.map((finding) =>
    rowOf(finding.kind).wait !== undefined && refusals.includes(finding)
      ? withTextOf(addition('problem-outlasted-wait', finding.hosts, { found: finding, waited: rounded }), {
          ...finding,
          values: { ...finding.values, waited: rounded },
        })
      : finding,
  );
  return blockingFindings(context.findings, context.options);
}

/** @throws Refusal if any finding blocks the switchover */
export function requireNone(refusals: readonly Finding[]): void {
  if (refusals.length > 0) throw new Refusal(refusals);
}
