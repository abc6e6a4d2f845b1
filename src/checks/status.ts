import { backupStanding, type BackupPicture } from '../domain/backup/backup-standing.js';
import { hostIn } from '../domain/address.js';
import { oneLine } from '../domain/one-line.js';
import type { Route } from '../domain/routing/route.js';
import type { ProxyState, SeenProxy, SwitchoverReport } from '../domain/cluster/switchover.js';
import { placed, statusFindings } from './findings/all.js';
import { obstaclesOf } from './findings/manager.js';
import { pausedHostFindings } from './findings/paused-hosts.js';
import type { JournalEntry } from '../domain/operations/operation.js';
import { vanishedProxies } from './findings/proxies.js';
import { QUICK_REHEARSAL } from '../domain/checks/rehearsal.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { sleep } from '../util/time/deadline.js';
import { answersAsPrimary, mayServeUnseen, membersOf } from './members.js';
import {
  etcdGaps,
  isOfSwitchover,
  labelOf,
  movesOf,
  observe,
  REGULAR_REHEARSAL,
  nodeGaps,
  reportOf,
  primaryNode,
  valueOf,
  ask,
  type Facts,
  type Sources,
  type Timeouts,
} from './observe.js';
import { operationNotes } from './operation-notes.js';
import type { HostCertificate } from '../domain/operations/upkeep.js';
import { allCertificates, expiryProblems, missingSiteCertificates } from './certificate-ends.js';
import { rowOf } from '../domain/checks/finding-kinds.js';
import { judge, type ClusterVerdict, type HealthVerdict } from '../domain/checks/verdict.js';
import { goLiveFindings } from './circumstances/go-live.js';
import { onRunningHost } from './circumstances/running-hosts.js';
import { duringMove } from './during-move.js';
import type { MoveIn } from '../domain/move/move-in.js';
import type { LostCommits } from '../domain/replication/recovery.js';
import { under, type Finding } from '../domain/checks/finding.js';
import type { MemberReport } from '../domain/cluster/coordination.js';
import { memberIn } from '../domain/operations/spec.js';
import { circumstance, statusFinding } from '../domain/problems/judge/findings.js';
import { verdictPart } from '../domain/problems/judge/verdict.js';
import { foreign } from '../domain/problems/problem.js';
import { clusterVerdict, type ClusterSituation } from './cluster-verdict.js';
import { duringPromotion } from './during-promotion.js';
import { losesMajority } from './findings/majority.js';
import { isUpgradePause, plannedIn } from './planned-work.js';
import { doingText, duringRepairs, isUnderRepair } from './repairs.js';

/** The result of `pgcm status`. If a field is undefined, its value is not known. */
export interface ClusterStatus extends HealthVerdict, ClusterSituation {
  readonly verdict: ClusterVerdict;
  /** An RFC 3339 timestamp. */
  readonly takenAt: string;
  /** What the disks of the members rule out. */
  readonly limits: readonly string[] | undefined;
  /** The published address of the primary. Undefined if it is unknown, or if etcd has no valid address. */
  readonly route: (Route & { readonly since: string | undefined }) | undefined;
  readonly vanished: readonly SeenProxy[];
  /** The cluster manager stores requests to move the primary. These are the ids of the switchovers that made them. */
  readonly moves: readonly string[] | undefined;
  /** What pgcm is currently doing or waiting for on each member. Only native clusters report this. */
  readonly doing: readonly {
    readonly member: string;
    readonly text: string;
    /** The step of a copy, rewind or replay, with its progress. */
    readonly step?: string | undefined;
    /** Whether the member is just the primary or a standby. */
    readonly isIdle?: boolean | undefined;
  }[];
  /** Undefined unless pgcm makes backups. */
  readonly backups: BackupPicture | undefined;
  readonly obstacles: readonly Finding[];
  /** The expiry time of the TLS certificate of each `pgcm supervise`. Hosts without a certificate are left out. */
  readonly certificates: readonly { readonly host: string; readonly expires: string }[];
  /** Every certificate in use, the earliest end first. */
  readonly allCertificates: readonly HostCertificate[];
  /** The last switchovers, newest first. */
  readonly history: readonly SwitchoverReport[] | undefined;
}

/** How many switchovers `pgcm status` shows. */
const SWITCHOVERS_SHOWN = 5;

export interface StatusSources extends Sources {
  /** The journal, which the callers read anyway. */
  readonly entries?: Promise<readonly JournalEntry[] | undefined>;
  readonly moveIn?: (signal: AbortSignal) => Promise<MoveIn | undefined>;
  readonly returned?: (signal: AbortSignal) => Promise<readonly LostCommits[]>;
  /** What is amiss with the virtual address. Never throws. */
  readonly vip?: (signal: AbortSignal) => Promise<readonly string[]>;
  readonly hasVip?: (signal: AbortSignal) => Promise<boolean>;
  readonly isNativeHost?: boolean;
}

export interface StatusTimeouts extends Timeouts {
  /** How long to keep looking while every problem is of a kind that often ends by itself. By default, not at all. */
  readonly settle?: Milliseconds;
}

const SETTLE_INTERVAL: Milliseconds = 250;

/** For this long after a promotion, a standby may need pg_rewind. The wait is then PROMOTION_PATIENCE times as long. */
const AFTER_PROMOTION: Milliseconds = 15_000;
const PROMOTION_PATIENCE = 3;

async function observeUntilSettled(
  sources: Sources,
  { settle = 0, ...timeouts }: StatusTimeouts,
  now: () => Date,
  signal: AbortSignal,
): Promise<{ readonly facts: Facts; readonly findings: readonly Finding[] }> {
  const began = monotonic();
  const date = now().getTime();
  // A single look has the members rehearse now.
  for (let rehearsalAge = settle > 0 ? QUICK_REHEARSAL : REGULAR_REHEARSAL; ; rehearsalAge = 1_000) {
    const first = await observe(sources, { ...timeouts, rehearsalAge }, signal);
    const facts = await withLateProxies(first, sources, timeouts.etcd, signal);
    const findings = statusFindings(facts).filter(({ subject }) => !isReserve(subject, facts));
    const isRecent = Math.abs(date - Date.parse(routeOf(facts)?.since ?? '')) < AFTER_PROMOTION;
    const isOver = monotonic() - began >= settle * (isRecent ? PROMOTION_PATIENCE : 1);
    if (isOver || !mayPass(facts, findings)) return { facts, findings };
    await sleep(SETTLE_INTERVAL, signal);
  }
}

/** A look reads etcd at once, and then waits seconds for a lost host. Proxies follow the failover meanwhile. */
async function withLateProxies(
  facts: Facts,
  { proxies: registry }: Sources,
  timeout: Limit,
  signal: AbortSignal,
): Promise<Facts> {
  const listing = valueOf(facts.proxies);
  const published = routeOf(facts);
  const follows = ({ route }: ProxyState): boolean => route?.revision === published?.revision;
  if (!listing || !published || listing.proxies.every(follows)) return facts;
  const again = valueOf(await ask((on) => registry.list(on), 'etcd', timeout, signal));
  const following = new Map(again?.proxies.filter(follows).map((one) => [one.id, one]));
  const proxies = listing.proxies.map((one) => (follows(one) ? one : (following.get(one.id) ?? one)));
  return { ...facts, proxies: { kind: 'answer', value: { ...listing, proxies } } };
}

/** The PostgreSQL of an upgrade's reserve is stopped on purpose. If its pgcm is gone too, that is a problem. */
function isReserve(member: string, facts: Facts): boolean {
  return (
    valueOf(facts.coordination)?.spec?.upgraded?.reserve === member && reportOf(facts, member) !== undefined
  );
}

/** What the nodes could not find out. */
function unknownOnNodes(facts: Facts): readonly Finding[] {
  return facts.nodes
    .filter(({ name }) => !isReserve(name, facts))
    .flatMap(({ api: { endpoint }, inspection }) =>
      (valueOf(inspection)?.problems ?? []).map((text) =>
        statusFinding('inspection-incomplete', memberAt(endpoint, facts), { endpoint, why: foreign(text) }),
      ),
    );
}

/** Whether something is amiss, and all of it often ends by itself. A PostgreSQL that does not answer may be restarting. */
function mayPass(facts: Facts, findings: readonly Finding[]): boolean {
  if (nodeGaps(facts).length + etcdGaps(facts).length > 0) return false;
  const problems = findings.filter(({ weight }) => weight !== 'notice');
  const isUnknown = unknownOnNodes(facts).length > 0;
  return (isUnknown || problems.length > 0) && problems.every(({ kind }) => rowOf(kind).transient);
}

/** Collects everything that `pgcm status` shows. `now` returns the wall-clock time. */
export async function clusterStatus(
  sources: StatusSources,
  timeouts: StatusTimeouts,
  now: () => Date,
  signal: AbortSignal,
): Promise<ClusterStatus> {
  const [{ facts, findings }, move, returned = [], vip = [], entries] = await Promise.all([
    observeUntilSettled(sources, timeouts, now, signal),
    ask(sources.moveIn, 'etcd', timeouts.etcd, signal).then(valueOf),
    ask(sources.returned, 'etcd', timeouts.etcd, signal).then(valueOf),
    sources.vip?.(signal),
    sources.entries,
  ]);
  const known = valueOf(facts.coordination) ?? { reports: [] };
  const members = membersOf(facts);
  const certificates = certificatesOf(sources, facts);
  const ends = allCertificates(facts, certificates, sources.authorityExpires?.());
  const { lock, request } = facts;
  const entitlement = valueOf(facts.entitlement);
  const timeline = entitlement?.kind === 'record' ? entitlement.record.timeline : 0;
  const backups = backupStanding(known, now().getTime());
  // A primary whose pgcm has just started answers, but has no role yet.
  const writers = members.filter(answersAsPrimary);
  const isUnseen =
    mayServeUnseen(members) && writers.every(({ role, online }) => role === 'unknown' && online === true);
  const all = [
    ...operationNotes(known),
    ...backups.notes,
    ...goLiveFindings(facts, entries, backups.picture, now()),
    ...awaitedTransactions(facts),
    ...duringPromotion(
      findings.map((one) =>
        one.kind === 'no-primary' && isUnseen ? under(one, statusFinding('primary-unseen', [])) : one,
      ),
      entitlement?.kind === 'record' ? entitlement.record.claim?.member : undefined,
    ),
    ...expiryProblems(ends, now().getTime()),
    ...(await missingSiteCertificates((facts.hosts && valueOf(facts.hosts)) ?? [], members, () =>
      ask(sources.hasVip, 'etcd', timeouts.etcd, signal).then(valueOf),
    )),
    ...backups.problems,
    ...gapsIn(facts),
    ...pausedHostFindings(
      entries ?? [],
      now(),
      known.spec?.silenceTimeout ?? valueOf(facts.topology)?.silenceTimeout,
    ),
    ...vip.map((why) => statusFinding('virtual-address-amiss', [], { why })),
    ...returned.map((lost) =>
      statusFinding('lost-host-returned', [], {
        lost,
        isMember: members.some(({ name }) => name === lost.name),
      }),
    ),
  ];
  const isPlanned = plannedIn(known);
  const explained = duringMove(
    duringRepairs(
      all.map((one) => onRunningHost(one, facts)),
      known.reports,
      isPlanned,
    ),
    move,
    sources.isNativeHost === true,
  );
  const doingOf = (report: MemberReport): Pick<ClusterStatus['doing'][number], 'text' | 'isIdle'> => {
    // The report of a lost primary stays for some seconds, and would read like a second primary.
    if (report.primaryOf > 0 && report.primaryOf < timeline)
      return { text: verdictPart('primary-was-deposed', []).text };
    if (memberIn(known.spec, report.name).maintenance && report.step === undefined)
      return { text: circumstance('under-member-maintenance', report.name, {}).text };
    return { text: doingText(report), isIdle: report.isIdle === true };
  };
  const status: Omit<ClusterStatus, 'verdict'> = {
    ...judge(placed(explained, facts), isPlanned),
    takenAt: now().toISOString(),
    losesMajority: losesMajority(facts),
    ...(isUpgradePause(known) && { isUpgradePause: true }),
    backups: backups.picture,
    limits: valueOf(facts.coordination)?.reports.flatMap(({ name, limits = [] }) =>
      limits.map(({ text }) => oneLine(`${name}: ${text}`)),
    ),
    route: routeOf(facts),
    members,
    proxies: valueOf(facts.proxies)?.proxies,
    vanished: vanishedProxies(facts),
    lock: lock.kind === 'answer' ? (lock.value ?? 'free') : undefined,
    request: request.kind === 'answer' ? (request.value ?? 'none') : undefined,
    moves: movesOf(facts),
    entitled: entitlement?.kind === 'record' ? [...entitlement.record.entitled.keys()].sort() : undefined,
    doing: known.reports.map((report) => ({
      member: report.name,
      step: report.step?.text,
      ...doingOf(report),
    })),
    repaired: known.reports.filter(isUnderRepair).map(({ name }) => name),
    obstacles: obstaclesOf(facts),
    certificates,
    allCertificates: ends,
    history: valueOf(facts.history)?.reports.slice(0, SWITCHOVERS_SHOWN),
  };
  return { ...status, verdict: clusterVerdict(status) };
}

/** A switchover waits for transactions of this age before it pauses the clients. */
const LONG_TRANSACTION: Milliseconds = 1_000;
const MOST_AWAITED = 3;

function awaitedTransactions(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  const mayWait = isOfSwitchover(valueOf(facts.lock)) && valueOf(facts.request)?.phase !== 'release';
  if (primary === undefined || !mayWait) return [];
  return (valueOf(primary.inspection)?.postgres?.transactions ?? [])
    .filter(({ age }) => age >= LONG_TRANSACTION)
    .slice(0, MOST_AWAITED)
    .map((one) => statusFinding('switchover-awaits-transaction', primary.name, one));
}

function certificatesOf({ apis }: Sources, { nodes }: Facts): ClusterStatus['certificates'] {
  return apis.flatMap((api) => {
    // If `pgcm supervise` does not run on a database host, `nodes` may have no entry for it. Then show its endpoint
    // instead of a node name.
    const node = nodes.find((one) => one.api === api);
    const host = node === undefined ? api.endpoint : labelOf(node);
    const expires = api.certificateExpires?.();
    return expires === undefined ? [] : [{ host, expires: expires.toISOString() }];
  });
}

function gapsIn(facts: Facts): readonly Finding[] {
  const entitlement = valueOf(facts.entitlement);
  const silent = nodeGaps(facts, (endpoint) => memberAt(endpoint, facts));
  // pgcm learns from an endpoint's answer which member the endpoint belongs to. If an endpoint is silent, its member
  // only seems to have no endpoint. So report missing endpoints only if every endpoint answers.
  const missing = silent.length > 0 ? [] : membersOf(facts).filter(({ api }) => api === '');
  const unreadable = [
    ...(valueOf(facts.proxies)?.problems ?? []),
    ...(valueOf(facts.history)?.problems ?? []),
    ...(entitlement?.kind === 'bad' ? [entitlement.why] : []),
  ];
  return [
    ...etcdGaps(facts),
    ...silent,
    ...unknownOnNodes(facts),
    ...unreadable.map((why) => statusFinding('key-unreadable', [], { why })),
    ...missing.map(({ name: member }) => statusFinding('member-without-endpoint', [], { member })),
  ];
}

function memberAt(endpoint: string, facts: Facts): string {
  const host = hostIn(endpoint);
  const members = [...(valueOf(facts.coordination)?.members ?? []), ...membersOf(facts)];
  return (
    (members.find(({ api }) => api === endpoint) ?? members.find(({ address }) => address === host))?.name ??
    host
  );
}

function routeOf(facts: Facts): ClusterStatus['route'] {
  const reading = valueOf(facts.route);
  if (reading?.kind !== 'route') return undefined;
  const { address } = reading.route;
  return { ...reading.route, since: primarySince(facts, address) ?? movedAt(facts, address) };
}

/**
 * Returns the time at which the server with this address became the primary. Undefined if the published topology does
 * not show this server as a running primary.
 */
function primarySince(facts: Facts, address: string): string | undefined {
  const { primary, members = [] } = valueOf(facts.topology) ?? {};
  const published = members.find(({ name }) => name === primary?.name)?.address;
  return primary?.state === 'up' && published === address ? primary.since : undefined;
}

/**
 * If the last successful switchover moved the primary to `address`, returns the end time of that switchover. Otherwise
 * returns undefined.
 */
function movedAt(facts: Facts, address: string): string | undefined {
  const last = valueOf(facts.history)?.reports.find(({ outcome }) => outcome === 'done');
  if (last?.to?.address !== address) return undefined;
  const end = Date.parse(last.startedAt) + last.elapsed;
  return Number.isFinite(end) ? new Date(end).toISOString() : undefined;
}
