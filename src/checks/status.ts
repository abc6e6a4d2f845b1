import { backupStanding, type BackupPicture } from '../domain/backup/backup-standing.js';
import { oneLine } from '../domain/one-line.js';
import type { Route } from '../domain/routing/route.js';
import type { FoundLock } from '../domain/stores.js';
import type { PauseRequest, ProxyState, SeenProxy, SwitchoverReport } from '../domain/cluster/switchover.js';
import { statusFindings } from './findings/all.js';
import { obstaclesOf } from './findings/manager.js';
import { pausedHostFindings } from './findings/paused-hosts.js';
import type { JournalEntry } from '../domain/operations/operation.js';
import { vanishedProxies } from './findings/proxies.js';
import { QUICK_REHEARSAL } from '../domain/checks/rehearsal.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/time/clock.js';
import { sleep } from '../util/time/deadline.js';
import { membersOf, type MemberStatus } from './members.js';
import {
  isNative,
  labelOf,
  movesOf,
  observe,
  REGULAR_REHEARSAL,
  silentInEtcd,
  reportOf,
  silentNodes,
  topologyOf,
  valueOf,
  ask,
  type Facts,
  type Sources,
  type Timeouts,
} from './observe.js';
import { operationNotes } from './operation-notes.js';
import type { HostCertificate } from '../domain/operations/upkeep.js';
import { allCertificates, expiryProblems, missingSiteCertificates } from './certificate-ends.js';
import { rowOf, type FindingKind } from '../domain/checks/finding-kinds.js';
import { judge, type HealthVerdict } from '../domain/checks/verdict.js';
import { duringMove } from './during-move.js';
import type { MoveIn } from '../domain/move/move-in.js';
import { adviceAfterReturn, describeLostCommits, type LostCommits } from '../domain/replication/recovery.js';
import { finding, type Finding } from '../domain/checks/finding.js';
import { duringPromotion } from './during-promotion.js';
import { losesMajority } from './findings/majority.js';
import { isUpgradePause, plannedIn } from './planned-work.js';
import { doingText, duringRepairs, isUnderRepair } from './repairs.js';

/** The result of `pgcm status`. If a field is undefined, its value is not known. */
export interface ClusterStatus extends HealthVerdict {
  /** An RFC 3339 timestamp. */
  readonly takenAt: string;
  /** Whether etcd would lose its majority together with the host of the primary. */
  readonly losesMajority?: boolean;
  /** Set while a major upgrade keeps the clients waiting. */
  readonly isUpgradePause?: boolean;
  /** What the disks of the members rule out. */
  readonly limits: readonly string[] | undefined;
  /** The published address of the primary. Undefined if it is unknown, or if etcd has no valid address. */
  readonly route: (Route & { readonly since: string | undefined }) | undefined;
  readonly members: readonly MemberStatus[];
  readonly proxies: readonly ProxyState[] | undefined;
  readonly vanished: readonly SeenProxy[];
  readonly lock: FoundLock | 'free' | undefined;
  readonly request: PauseRequest | 'none' | undefined;
  /** The cluster manager stores requests to move the primary. These are the ids of the switchovers that made them. */
  readonly moves: readonly string[] | undefined;
  /** The members that may be promoted. Undefined if the entitlement record is missing or unreadable. */
  readonly entitled: readonly string[] | undefined;
  /** What pgcm is currently doing or waiting for on each member. Only native clusters report this. */
  readonly doing: readonly {
    readonly member: string;
    readonly text: string;
    /** The step of a copy, rewind or replay, with its progress. */
    readonly step?: string | undefined;
    readonly isRepaired?: boolean | undefined;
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
function unknownOnNodes(facts: Facts): readonly string[] {
  return facts.nodes
    .filter(({ name }) => !isReserve(name, facts))
    .flatMap(({ api, inspection }) =>
      (valueOf(inspection)?.problems ?? []).map((problem) => `${api.endpoint}: ${problem}`),
    );
}

/** Whether something is amiss, and all of it often ends by itself. A PostgreSQL that does not answer may be restarting. */
function mayPass(facts: Facts, findings: readonly Finding[]): boolean {
  if (silentNodes(facts).length + silentInEtcd(facts).length > 0) return false;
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
  const [{ facts, findings }, move, returned = [], vip = [], entries = []] = await Promise.all([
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
  const all = [
    ...operationNotes(known),
    ...backups.notes,
    ...duringPromotion(
      findings,
      entitlement?.kind === 'record' ? entitlement.record.claim?.member : undefined,
    ),
    ...expiryProblems(ends, now().getTime()),
    ...(await missingSiteCertificates((facts.hosts && valueOf(facts.hosts)) ?? [], members, () =>
      ask(sources.hasVip, 'etcd', timeouts.etcd, signal).then(valueOf),
    )),
    ...backups.problems,
    ...gapsIn(facts),
    ...pausedHostFindings(entries, now(), known.spec?.silenceTimeout),
    ...advised('virtual-address', vip),
    ...returned.map((one) => {
      const isMember = members.some(({ name }) => name === one.name);
      const text = `${describeLostCommits(one)}. ${adviceAfterReturn(one, isMember)}`;
      return finding('returned-host', '', `A host that was declared lost has returned: ${text}`);
    }),
  ];
  return {
    ...judge(
      duringMove(duringRepairs(all, known.reports), move, sources.isNativeHost === true),
      plannedIn(known),
    ),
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
      ...(report.step && { step: report.step.text, isRepaired: isUnderRepair(report) }),
      // The report of a lost primary stays for some seconds, and would read like a second primary.
      text:
        report.primaryOf > 0 && report.primaryOf < timeline
          ? 'this member was the primary, and has not reported since'
          : doingText(report),
    })),
    obstacles: obstaclesOf(facts),
    certificates,
    allCertificates: ends,
    history: valueOf(facts.history)?.reports.slice(0, SWITCHOVERS_SHOWN),
  };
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

const advised = (kind: FindingKind, texts: readonly string[], wayOut = ''): readonly Finding[] =>
  texts.map((text) => finding(kind, '', text, wayOut));

function gapsIn(facts: Facts): readonly Finding[] {
  const entitlement = valueOf(facts.entitlement);
  const silent = silentNodes(facts);
  // The survivor's pgcm may be down too, and then nobody names the cluster manager.
  const ifLost =
    isNative(facts) || topologyOf(facts) === undefined
      ? '. If most hosts of a native cluster are lost for good, run on a surviving database host: pgcm recover --dry-run'
      : '';
  // pgcm learns from an endpoint's answer which member the endpoint belongs to. If an endpoint is silent, its member
  // only seems to have no endpoint. So report missing endpoints only if every endpoint answers.
  const missing = silent.length > 0 ? [] : membersOf(facts).filter(({ api }) => api === '');
  // These texts begin with endpoints.
  const named = (gap: Finding): Finding => {
    const endpoints = gap.text.split(': ', 1).join('').split(', ');
    return { ...gap, subject: endpoints.map((endpoint) => memberAt(endpoint, facts)).join(', ') };
  };
  const unreadable = [
    ...(valueOf(facts.proxies)?.problems ?? []),
    ...(valueOf(facts.history)?.problems ?? []),
    ...(entitlement?.kind === 'bad' ? [entitlement.why] : []),
  ];
  return [
    ...advised(
      'etcd-silent',
      silentInEtcd(facts),
      `run on the hosts of etcd: systemctl status pgcm-etcd etcd${ifLost}`,
    ),
    ...advised('no-answer', silent, 'start that host, or run there: systemctl status pgcm-supervise').map(
      named,
    ),
    ...advised('not-known', unknownOnNodes(facts), 'run on that host: journalctl --unit pgcm-supervise').map(
      named,
    ),
    ...advised('unreadable', unreadable),
    ...advised(
      'no-endpoint',
      missing.map(({ name }) => `${name}: failover-api-endpoints has no endpoint for this member`),
      'add HOST:PORT of its pgcm supervise to that option',
    ),
  ];
}

function memberAt(endpoint: string, facts: Facts): string {
  const host = endpoint.replace(/:\d+$/, '');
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
