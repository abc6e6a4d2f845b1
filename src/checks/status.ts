import { backupStanding, type BackupPicture } from '../domain/backup/backup-standing.js';
import { oneLine } from '../domain/one-line.js';
import type { Obstacle } from '../domain/checks/inspection.js';
import type { Route } from '../domain/routing/route.js';
import type { FoundLock } from '../domain/stores.js';
import type {
  Finding,
  PauseRequest,
  ProxyState,
  SeenProxy,
  SwitchoverReport,
} from '../domain/cluster/switchover.js';
import { statusFindings } from './findings/all.js';
import { describeFinding } from './findings/finding.js';
import { obstaclesOf } from './findings/manager.js';
import { pausedHostFindings } from './findings/paused-hosts.js';
import type { JournalEntry } from '../domain/operations/operation.js';
import { vanishedProxies } from './findings/proxies.js';
import type { Milliseconds } from '../domain/time.js';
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
  type Facts,
  type Sources,
  type Timeouts,
} from './observe.js';
import { operationNotes } from './operation-notes.js';
import type { HostCertificate } from '../domain/operations/upkeep.js';
import { allCertificates, expiryProblems } from './certificate-ends.js';

export type Problem = Omit<Finding, 'weight'>;

/** The result of `pgcm status`. If a field is undefined, its value is not known. */
export interface ClusterStatus {
  /** An RFC 3339 timestamp. */
  readonly takenAt: string;
  readonly wrong: readonly string[];
  /** What could not be found out, and why. */
  readonly unknown: readonly string[];
  /** The same as `wrong` and `unknown`, but with the advice apart from the text. */
  readonly problems: readonly Problem[];
  readonly gaps: readonly Problem[];
  /** What an administrator should know, although nothing is wrong. */
  readonly notes: readonly string[];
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
  readonly doing: readonly { readonly member: string; readonly text: string }[];
  /** Undefined unless pgcm makes backups. */
  readonly backups: BackupPicture | undefined;
  readonly obstacles: readonly Obstacle[];
  /** The expiry time of the TLS certificate of each `pgcm supervise`. Hosts without a certificate are left out. */
  readonly certificates: readonly { readonly host: string; readonly expires: string }[];
  /** Every certificate in use, the earliest end first. */
  readonly allCertificates: readonly HostCertificate[];
  /** The last switchovers, newest first. */
  readonly history: readonly SwitchoverReport[] | undefined;
}

export function isWell({ wrong, unknown }: ClusterStatus): boolean {
  return wrong.length === 0 && unknown.length === 0;
}

/** How many switchovers `pgcm status` shows. */
const SWITCHOVERS_SHOWN = 5;

export interface StatusSources extends Sources {
  /** The journal, which the callers read anyway. */
  readonly entries?: Promise<readonly JournalEntry[] | undefined>;
}

export interface StatusTimeouts extends Timeouts {
  /** How long to keep looking while every problem is of a kind that often ends by itself. By default, not at all. */
  readonly settle?: Milliseconds;
}

/**
 * A healthy cluster has these problems for a moment, above all after a switchover: the standbys connect to the new
 * primary, commits wait while one of them becomes promotable, and the reports in etcd follow.
 */
const PASSING: ReadonlySet<string> = new Set([
  'commits-wait',
  'no-sync-standby',
  'member-down',
  'outdated-report',
  'unfit',
  'not-checked',
  'clients-shut-out',
  'replication-shut-out',
]);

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
  const [began, date] = [monotonic(), now().getTime()];
  // A single look has the members rehearse now.
  for (let rehearsalAge = settle > 0 ? 0 : REGULAR_REHEARSAL; ; rehearsalAge = 1_000) {
    const facts = await observe(sources, { ...timeouts, rehearsalAge }, signal);
    const findings = statusFindings(facts, (run) => hasEnded(run, facts)).filter(
      ({ subject }) => !isReserve(subject, facts),
    );
    const isRecent = Math.abs(date - Date.parse(routeOf(facts)?.since ?? '')) < AFTER_PROMOTION;
    const isOver = monotonic() - began >= settle * (isRecent ? PROMOTION_PATIENCE : 1);
    if (isOver || !mayPass(facts, findings)) return { facts, findings };
    await sleep(SETTLE_INTERVAL, signal);
  }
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
  return (isUnknown || problems.length > 0) && problems.every(({ kind }) => PASSING.has(kind));
}

/** Collects everything that `pgcm status` shows. `now` returns the wall-clock time. */
export async function clusterStatus(
  sources: StatusSources,
  timeouts: StatusTimeouts,
  now: () => Date,
  signal: AbortSignal,
): Promise<ClusterStatus> {
  const { facts, findings } = await observeUntilSettled(sources, timeouts, now, signal);
  const certificates = certificatesOf(sources, facts);
  const ends = allCertificates(facts, certificates, sources.authorityExpires?.());
  const { lock, request } = facts;
  const entitlement = valueOf(facts.entitlement);
  const timeline = entitlement?.kind === 'record' ? entitlement.record.timeline : 0;
  const backups = backupStanding(valueOf(facts.coordination) ?? { reports: [] }, now().getTime());
  const problems = [
    ...findings.filter(({ weight }) => weight !== 'notice'),
    ...expiryProblems(ends, now().getTime()),
    ...backups.problems,
  ];
  const gaps = gapsIn(facts);
  const paused = pausedHostFindings(
    (await sources.entries) ?? [],
    now(),
    valueOf(facts.coordination)?.spec?.silenceTimeout,
  );
  return {
    takenAt: now().toISOString(),
    wrong: problems.map(describeFinding),
    unknown: gaps.map(({ text }) => text),
    problems,
    gaps,
    backups: backups.picture,
    notes: [
      ...operationNotes(valueOf(facts.coordination) ?? { reports: [] }),
      ...backups.notes.map(oneLine),
      ...findings.filter(({ weight }) => weight === 'notice').map(describeFinding),
      ...paused.map(describeFinding),
    ],
    limits: valueOf(facts.coordination)?.reports.flatMap(({ name, limits = [] }) =>
      limits.map(({ text }) => oneLine(`${name}: ${text}`)),
    ),
    route: routeOf(facts),
    members: membersOf(facts),
    proxies: valueOf(facts.proxies)?.proxies,
    vanished: vanishedProxies(facts),
    lock: lock.kind === 'answer' ? (lock.value ?? 'free') : undefined,
    request: request.kind === 'answer' ? (request.value ?? 'none') : undefined,
    moves: movesOf(facts),
    entitled: entitlement?.kind === 'record' ? [...entitlement.record.entitled.keys()].sort() : undefined,
    doing: (valueOf(facts.coordination)?.reports ?? []).map(({ name, doing, progress, primaryOf }) => ({
      member: name,
      // The report of a lost primary stays for some seconds, and would read like a second primary.
      text:
        primaryOf > 0 && primaryOf < timeline
          ? 'this member was the primary, and has not reported since'
          : `${doing}${progress === undefined ? '' : ` (${progress})`}`,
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

/**
 * Returns true if the switchover with the id `run` has certainly ended. A running switchover holds the failover lock.
 * So `run` has ended if the lock is free, or if another switchover holds the lock.
 */
function hasEnded(run: string, { lock }: Facts): boolean {
  if (lock.kind !== 'answer') return false;
  return lock.value === undefined || (lock.value.holder !== undefined && lock.value.holder.id !== run);
}

const advised = (texts: readonly string[], wayOut: string): readonly Problem[] =>
  texts.map((text) => ({ kind: 'unknown', subject: '', text, wayOut }));

function gapsIn(facts: Facts): readonly Problem[] {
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
  const unreadable = [
    ...(valueOf(facts.proxies)?.problems ?? []),
    ...(valueOf(facts.history)?.problems ?? []),
    ...(entitlement?.kind === 'bad' ? [entitlement.why] : []),
  ];
  return [
    ...advised(silentInEtcd(facts), `run on the hosts of etcd: systemctl status pgcm-etcd etcd${ifLost}`),
    ...advised(silent, 'start that host, or run there: systemctl status pgcm-supervise'),
    ...advised(unknownOnNodes(facts), 'run on that host: journalctl --unit pgcm-supervise'),
    ...advised(unreadable, ''),
    ...advised(
      missing.map(({ name }) => `${name}: failover-api-endpoints has no endpoint for this member`),
      'add HOST:PORT of its pgcm supervise to that option',
    ),
  ];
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
