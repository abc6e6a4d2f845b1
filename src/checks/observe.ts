import type { Checkup, EtcdAlarms } from '../domain/checks/checkup.js';
import { awayAmong } from '../domain/checks/away.js';
import type { Finding } from '../domain/checks/finding.js';
import type { NodeInspection } from '../domain/checks/inspection.js';
import type { Topology } from '../domain/cluster/topology.js';
import type { Coordination, CoordinationStore, MemberReport } from '../domain/cluster/coordination.js';
import type { EntitlementReading, EntitlementStore } from '../domain/replication/entitlement.js';
import { describeError, hasCode } from '../domain/errors.js';
import type { NodeApi } from '../domain/cluster/node-api.js';
import type {
  FoundLock,
  HistoryListing,
  HistoryStore,
  LockView,
  PauseRequests,
  ProxyListing,
  ProxyRegistry,
  RouteReading,
  RouteStore,
  TopologyStore,
} from '../domain/stores.js';
import type { PublishedTopology } from '../domain/cluster/published-topology.js';
import { pauseIn, type PauseRequest, type ProxyState, type SeenProxy } from '../domain/cluster/switchover.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import { runWithDeadline, withLinkedSignal } from '../util/time/deadline.js';
import {
  askPresentNodes,
  type Absence,
  type Attendance,
  type AbsenceSources,
  type KnownMember,
} from './absence.js';
import { askAgainIfStarved } from './busy-host.js';
import { memberApi } from './member-api.js';
import type { NodeAnswer, NodeFacts } from './node-facts.js';
import { askWhileUp, type NodeQuestion } from './slow-node.js';
import type { Twin } from '../domain/cluster/twin.js';
import type { HostReport, HostReports } from '../domain/operations/upkeep.js';
import type { Voter } from '../domain/checks/rehearsal.js';
import { ETCD_READS, statusFinding, type EtcdRead } from '../domain/problems/judge/findings.js';
import { foreign } from '../domain/problems/problem.js';

/** A snapshot of what etcd and the nodes report. The checks in findings/ use only this snapshot. */
export interface Facts {
  readonly nodes: readonly NodeFacts[];
  /** These members are not among `nodes`. Only a switchover looks for them. */
  readonly absent?: readonly Absence[];
  readonly route: NodeAnswer<RouteReading>;
  readonly topology: NodeAnswer<PublishedTopology | undefined>;
  readonly proxies: NodeAnswer<ProxyListing>;
  /** Every proxy that was ever registered, except proxies that `pgcm cleanup --forget-proxy` has removed. */
  readonly seen: NodeAnswer<readonly SeenProxy[]>;
  readonly history: NodeAnswer<HistoryListing>;
  readonly lock: NodeAnswer<FoundLock | undefined>;
  readonly request: NodeAnswer<PauseRequest | undefined>;
  readonly entitlement: NodeAnswer<EntitlementReading>;
  /** The status reports that the members write to etcd. Empty unless pgcm itself is the cluster manager. */
  readonly coordination: NodeAnswer<Pick<Coordination, 'reports'> & Partial<Coordination>>;
  /** Only `pgcm status` asks for `twins`, `hosts` and `voters`. */
  readonly twins?: NodeAnswer<readonly Twin[]>;
  readonly hosts?: NodeAnswer<readonly HostReport[]>;
  /** Undefined if this host cannot ask them. */
  readonly voters: NodeAnswer<readonly Voter[] | undefined>;
  /** Some versions of etcd show their alarms only to root, so a failure to read them is not reported. */
  readonly alarms: NodeAnswer<readonly string[]>;
}

/** The nodes and etcd stores that `observe()` reads. Stores that are left out are not read. */
export interface Sources {
  readonly apis: readonly NodeApi[];
  readonly routes?: Pick<RouteStore, 'read'>;
  readonly topology?: Pick<TopologyStore, 'read'>;
  readonly proxies: Pick<ProxyRegistry, 'list' | 'seen'>;
  readonly history?: Pick<HistoryStore, 'list'>;
  readonly lockView?: Pick<LockView, 'owner'>;
  readonly requests?: Pick<PauseRequests, 'read'>;
  readonly entitlements?: Pick<EntitlementStore, 'read'> | undefined;
  readonly coordination?: Pick<CoordinationStore, 'read'> | undefined;
  readonly alarms?: EtcdAlarms | undefined;
  readonly etcdMembers?: { voters(signal: AbortSignal): Promise<readonly Voter[] | undefined> };
  readonly absences?: AbsenceSources | undefined;
  readonly hosts?: HostReports;
  readonly twins?: (signal: AbortSignal) => Promise<readonly Twin[]>;
  /** When the CA in this host's own file expires. */
  readonly authorityExpires?: () => Date | undefined;
  /** How long this process has waited for a processor. */
  readonly cpuWait?: () => Milliseconds;
}

export interface Timeouts {
  readonly etcd: Limit;
  readonly inspection: Limit;
  /** How much longer a node may take while its host is up. By default, no longer. */
  readonly patience?: Milliseconds | undefined;
  /** If undefined, the health checks are skipped. */
  readonly health?: Limit;
  /** How old the results of the members' rehearsals may be. If undefined, they are not asked for. */
  readonly rehearsalAge?: Milliseconds | undefined;
  /** The endpoint of a member that rehearses in full, whatever `rehearsalAge` says. */
  readonly thorough?: string | undefined;
}

/** A member tries a silent one twice, and logs in to many databases. */
export const REHEARSAL_TIMEOUT: Milliseconds = 15_000;

/** The regular rounds of a member are enough for a view that is refreshed all the time. */
export const REGULAR_REHEARSAL: Milliseconds = 120_000;

/**
 * Queries etcd and all nodes in parallel, and changes nothing. Failed queries are recorded in the result. Throws only
 * if the caller aborts (PgcmError `aborted`).
 */
export async function observe(sources: Sources, timeouts: Timeouts, signal: AbortSignal): Promise<Facts> {
  const read = <S, T>(
    store: S | undefined,
    work: (store: S, on: AbortSignal) => Promise<T>,
    isComplete?: (value: T) => boolean,
  ): Promise<NodeAnswer<T>> =>
    askAgainIfStarved(
      () => ask(store && ((on) => work(store, on)), 'etcd', timeouts.etcd, signal),
      sources.cpuWait,
      isComplete,
    );
  const coordinating = read(sources.coordination, (store, on) => store.read(on));
  const publishing = read(sources.topology, (store, on) => store.read(on));
  const { attending, ...answers } = await allOf({
    twins: read(sources.twins, (list, on) => list(on)),
    hosts: read(sources.hosts, (store, on) => store.list(on)),
    alarms: read(sources.alarms, (store, on) => store.list(on)),
    attending: attendance(sources, coordinating, publishing, timeouts, signal),
    route: read(sources.routes, (store, on) => store.read(on)),
    topology: publishing,
    proxies: read(sources.proxies, (store, on) => store.list(on)),
    seen: read(sources.proxies, (store, on) => store.seen(on)),
    history: read(sources.history, (store, on) => store.list(on)),
    lock: read(sources.lockView, (store, on) => store.owner(on)),
    request: read(sources.requests, async (store, on) => pauseIn(await store.read(on))),
    entitlement: read(sources.entitlements, (store, on) => store.read(on)),
    coordination: coordinating,
    voters: read(
      sources.etcdMembers,
      (members, on) => members.voters(on),
      (all) => all?.every(({ works }) => works) === true,
    ),
  });
  return { ...attending, ...answers };
}

/** `Promise.all` for the fields of an object. */
async function allOf<T extends object>(promises: { readonly [K in keyof T]: Promise<T[K]> }): Promise<T> {
  const fields = Object.entries<Promise<unknown>>(promises).map(async ([name, one]) => [name, await one]);
  return Object.fromEntries(await Promise.all(fields)) as T;
}

/** Asks each `pgcm supervise` for the state of its node. */
async function attendance(
  { apis, absences }: Sources,
  coordination: Promise<NodeAnswer<Coordination>>,
  topology: Promise<Facts['topology']>,
  timeouts: Timeouts,
  signal: AbortSignal,
): Promise<Attendance> {
  const askOne = (api: NodeApi, on: AbortSignal): Promise<NodeFacts> => askNode(api, timeouts, on);
  // Only the members of a native cluster list themselves.
  const members = coordination
    .then(async (answer): Promise<readonly KnownMember[]> => {
      const listed = valueOf(answer)?.members ?? [];
      return listed.length > 0 ? listed : (valueOf(await topology)?.members ?? []);
    })
    .catch(() => []);
  const { nodes, absent } =
    absences === undefined
      ? { nodes: await Promise.all(apis.map((api) => askOne(api, signal))), absent: [] }
      : await askPresentNodes(apis, askOne, members, absences, signal);
  return { nodes: await perMember(nodes, timeouts, signal), absent };
}

/**
 * A `pgcm supervise` that runs outside the database hosts acts for
 * several members. In the result, such an instance is replaced by one entry per member. An instance that cannot reach
 * the cluster manager is not replaced: the result has one entry for the instance itself.
 */
async function perMember(
  asked: readonly NodeFacts[],
  timeouts: Timeouts,
  signal: AbortSignal,
): Promise<readonly NodeFacts[]> {
  const seesPrimary = ({ inspection }: NodeFacts): boolean =>
    valueOf(inspection)?.manager?.topology.primary.kind === 'one';
  const able = asked.filter(({ inspection }) => {
    const { members = [], manager } = valueOf(inspection) ?? {};
    return members.length > 0 && manager !== undefined;
  });
  if (able.length === 0) return asked;
  const speakers = [...able.filter(seesPrimary), ...able.filter((node) => !seesPrimary(node))];
  const names = new Set(speakers.flatMap(({ inspection }) => valueOf(inspection)?.members ?? []));
  const own = speakers.map(({ api }) => api);
  const members = [...names].sort().map((name) => askNode(memberApi(own, name), timeouts, signal));
  const spare = asked.filter((node) => !able.includes(node));
  return [...(await Promise.all(members)), ...spare.map((node) => ({ ...node, isSpare: true as const }))];
}

async function askNode(api: NodeApi, timeouts: Timeouts, signal: AbortSignal): Promise<NodeFacts> {
  const { health: limit = 0, inspection: timeout, patience = 0 } = timeouts;
  const { rehearse } = api;
  const age = api.endpoint === timeouts.thorough ? 0 : timeouts.rehearsalAge;
  const needless = new AbortController();
  const rehearsing =
    rehearse &&
    age !== undefined &&
    withLinkedSignal(signal, needless.signal, (on) =>
      ask((within) => rehearse(age, REHEARSAL_TIMEOUT, within), api.endpoint, REHEARSAL_TIMEOUT, on),
    ).catch(() => undefined);
  const [health, inspection] = await Promise.all([
    limit === 0
      ? ({ kind: 'not-asked' } as const)
      : askPatiently(
          api,
          {
            timeout: limit,
            patience,
            ask: (within, on) => api.healthCheck(within, on),
            isPartial: ({ parts }) => parts.some(({ part, healthy }) => part === 'postgres' && !healthy),
          },
          signal,
        ),
    askPatiently(
      api,
      {
        timeout,
        patience,
        ask: (within, on) => api.inspect(within, on),
        isPartial: ({ postgres, checkup }) => postgres !== undefined && checkup?.failure !== undefined,
      },
      signal,
    ),
  ]);
  if (valueOf(inspection)?.postgres === undefined) needless.abort();
  const rehearsal = await rehearsing;
  const name = valueOf(inspection)?.node || (valueOf(health)?.node ?? '');
  return { api, name, health, inspection, ...(rehearsal && { rehearsal }) };
}

/** Like `ask`, for a node that may be slow. */
export function askPatiently<T>(
  api: NodeApi,
  question: NodeQuestion<T>,
  signal: AbortSignal,
): Promise<NodeAnswer<T>> {
  return answerOf(askWhileUp(api, question, signal), signal);
}

/** Runs one query with a deadline. Throws only if the caller aborts. */
export async function ask<T>(
  work: ((signal: AbortSignal) => Promise<T>) | undefined,
  whom: string,
  timeout: Limit,
  signal: AbortSignal,
): Promise<NodeAnswer<T>> {
  if (work === undefined) return { kind: 'not-asked' };
  return answerOf(runWithDeadline(whom, timeout, signal, work), signal);
}

async function answerOf<T>(asked: Promise<T>, signal: AbortSignal): Promise<NodeAnswer<T>> {
  try {
    return { kind: 'answer', value: await asked };
  } catch (error) {
    if (signal.aborted) throw error;
    const refused = hasCode(error, 'unavailable') ? 'restarting' : 'other';
    const why = hasCode(error, 'unsupported') ? 'unsupported' : refused;
    return { kind: 'failure', error: describeError(error), why };
  }
}

export function valueOf<T>(answer: NodeAnswer<T> | undefined): T | undefined {
  return answer?.kind === 'answer' ? answer.value : undefined;
}

/** The failed reads of etcd. Those that have failed in the same way share a finding, with the first one's error. */
export function etcdGaps(facts: Facts, keys: readonly EtcdRead[] = ETCD_READS): readonly Finding[] {
  const failures = keys.flatMap((key) => {
    const answer = facts[key];
    return answer.kind === 'failure' ? { ...answer, key } : [];
  });
  // The survivor's pgcm may be down too, and then nobody names the cluster manager.
  const mayBeNative = isNative(facts) || topologyOf(facts) === undefined;
  return failures.flatMap((one) => {
    const alike = failures.filter(({ why }) => why === one.why);
    const values = { reads: alike.map(({ key }) => key), error: foreign(one.error), mayBeNative };
    return one === alike[0] ? statusFinding('etcd-reads-failed', [], values) : [];
  });
}

/** The nodes that did not answer. @param nameOf finds the member that has an endpoint */
export function nodeGaps(
  { nodes }: Facts,
  nameOf: (endpoint: string) => string = String,
): readonly Finding[] {
  return nodes.flatMap(({ api: { endpoint }, inspection }) => {
    if (inspection.kind !== 'failure') return [];
    return inspection.why === 'unsupported'
      ? statusFinding('inspection-unsupported', nameOf(endpoint), { endpoint })
      : statusFinding('inspection-unanswered', nameOf(endpoint), {
          endpoint,
          error: foreign(inspection.error),
        });
  });
}

/** `pgcm cleanup` takes the failover lock too. */
export const isOfSwitchover = (lock: FoundLock | undefined): boolean =>
  lock !== undefined && lock.holder?.isCleanup !== true;

/** Returns the name of a node for messages, or its endpoint if the node has reported no name. */
export function labelOf({ name, api }: NodeFacts): string {
  return name || api.endpoint;
}

/** The endpoints that have not said which member they belong to. */
export const silentEndpoints = ({ nodes, absent = [] }: Facts): readonly string[] => [
  ...nodes.flatMap(({ name, api }) => (name === '' ? api.endpoint : [])),
  ...absent.map(({ endpoint }) => endpoint),
];

/** The cluster as the cluster manager sees it. Prefers the view of a node with quorum. */
export function topologyOf({ nodes }: Facts): Topology | undefined {
  const seen = nodes.flatMap(({ inspection }) => valueOf(inspection)?.manager?.topology ?? []);
  return seen.find(({ quorum }) => quorum) ?? seen[0];
}

/** What the cluster manager says about a member that is away. A node without quorum cannot know that. */
export function awayOf({ nodes }: Facts, member: string): Finding | undefined {
  const views = nodes.flatMap(({ inspection }) => valueOf(inspection)?.manager ?? []);
  return awayAmong(views.find(({ topology }) => topology.quorum)?.obstacles ?? [], member);
}

export function checkupOf(node: NodeFacts | undefined): Checkup | undefined {
  return valueOf(node?.inspection)?.checkup;
}

/** The report that a member has written to etcd. There is one only if pgcm runs PostgreSQL. */
export function reportOf({ coordination }: Facts, member: string): MemberReport | undefined {
  return valueOf(coordination)?.reports.find(({ name }) => name === member);
}

/** Whether pgcm itself is the cluster manager. Advice about another one would then be wrong. */
export function isNative(facts: Facts): boolean {
  const name = managerName(facts);
  if (name !== undefined) return name === 'native';
  // `pgcm status` asks for no health checks. Only the native cluster manager sets `provenRoutes`.
  const topology = topologyOf(facts);
  if (topology !== undefined) return topology.provenRoutes === true;
  return (valueOf(facts.coordination)?.reports ?? []).length > 0;
}

/** The components that a health check reports, apart from the cluster manager. */
const otherParts: readonly string[] = ['pgbouncer', 'postgres', 'etcd'];

/** The name of the cluster manager, according to the health checks. */
export function managerName({ nodes }: Facts): string | undefined {
  const parts = nodes.flatMap(({ health }) => valueOf(health)?.parts ?? []);
  return parts.find(({ part }) => !otherParts.includes(part))?.part;
}

/** Lists the primaries that the nodes with quorum report. A healthy cluster has exactly one primary. */
export function primariesOf({ nodes }: Facts): readonly string[] {
  const named = nodes.flatMap(({ inspection }) => {
    const topology = valueOf(inspection)?.manager?.topology;
    if (topology?.quorum !== true) return [];
    const { primary } = topology;
    return primary.kind === 'one' ? [primary.name] : primary.kind === 'several' ? primary.names : [];
  });
  return [...new Set(named)];
}

/** The node of the primary, if there is exactly one primary and its API answers. */
export function primaryNode(facts: Facts): NodeFacts | undefined {
  const [name, another] = primariesOf(facts);
  if (name === undefined || another !== undefined) return undefined;
  return facts.nodes.find((node) => node.name === name);
}

/** What the node of `primaryNode` has said about itself. */
export function primaryInspection(facts: Facts | undefined): NodeInspection | undefined {
  return facts && valueOf(primaryNode(facts)?.inspection);
}

/** The address of a member, as `pgcm supervise` has published it in etcd. */
export function addressOf(facts: Facts, member: string): string | undefined {
  return valueOf(facts.topology)?.members.find(({ name }) => name === member)?.address;
}

/**
 * Returns the ids of the switchovers whose request to move the primary is still stored in the cluster manager. Returns
 * undefined if no node could reach the cluster manager.
 */
export function movesOf({ nodes }: Facts): readonly string[] | undefined {
  const managers = nodes.flatMap(({ inspection }) => valueOf(inspection)?.manager ?? []);
  return managers.length === 0 ? undefined : [...new Set(managers.flatMap(({ moves }) => moves))];
}

/** The registered proxies. Empty if they are not known. */
export const proxiesOf = (facts: Facts | undefined): readonly ProxyState[] =>
  valueOf(facts?.proxies)?.proxies ?? [];

/** The proxies whose clients are paused for a switchover. */
export function pausedProxies(facts: Facts): readonly { readonly id: string; readonly run: string }[] {
  return proxiesOf(facts).flatMap(({ id, pause }) =>
    pause.kind === 'paused' ? { id, run: pause.request } : [],
  );
}
