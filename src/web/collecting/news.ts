import { clusterVerdict } from '../../checks/cluster-verdict.js';
import { proxyTrouble } from '../../checks/findings/all.js';
import { answersAsPrimary } from '../../checks/members.js';
import type { Facts } from '../../checks/observe.js';
import { plannedIn } from '../../checks/planned-work.js';
import type { ClusterStatus } from '../../checks/status.js';
import type { Finding } from '../../domain/checks/finding.js';
import { judge } from '../../domain/checks/verdict.js';
import { pauseIn } from '../../domain/cluster/switchover.js';
import { statusFinding } from '../../domain/problems/judge/findings.js';
import type { Live } from './live.js';

/** Changes whenever the watches learn something that can change the verdict. Positions, lags and counts are left out. */
// prettier-ignore
export function gistOf({ route, topology, coordination, proxies, lock, request }: Live): string {
  const pause = pauseIn(request);
  return JSON.stringify([
    route?.kind === 'route' && route.route.address,
    pause && [pause.phase, pause.id === lock?.holder?.id],
    topology?.primary,
    topology?.members.map(({ name, role, syncState, up }) => [name, role, syncState, up]),
    coordination?.maintenance,
    coordination?.reports.map((one) => [
      one.name, one.state, one.primaryOf, one.streams, one.rehearsal?.failures,
      [one.unfit, one.problem, one.unserved, one.keptCommits, one.stoppedCopy, one.badPage].map(Boolean),
    ]),
    proxies?.proxies.map((one) => [
      one.id, one.route?.address, one.hold.kind, one.pause.kind, one.slowQueues?.length, one.rehearsal?.failures.length,
      [one, ...one.bouncers, ...(one.endpoints ?? [])].map(({ error }) => Boolean(error)),
    ]),
  ]);
}

const NOT_ASKED = { kind: 'not-asked' } as const;

// prettier-ignore
const NO_FACTS: Facts = {
  nodes: [], route: NOT_ASKED, topology: NOT_ASKED, proxies: NOT_ASKED, seen: NOT_ASKED, history: NOT_ASKED, lock: NOT_ASKED,
  request: NOT_ASKED, entitlement: NOT_ASKED, coordination: NOT_ASKED, voters: NOT_ASKED, alarms: NOT_ASKED,
};

/**
 * Adds to the last check what the watches have learned since, and has it judged again.
 * @param lost the primary that was lost since the check began
 */
export function withNews(
  status: ClusterStatus,
  live: Live,
  isOutdated: boolean,
  lost: string | undefined,
): ClusterStatus {
  // Without etcd, the watches are silent, and what they know is older than the check.
  if (status.lock === undefined) return status;
  const gone = status.members.find((one) => one.name === lost && answersAsPrimary(one));
  const keyOf = ({ kind, subject }: Finding): string => `${kind} ${subject}`;
  const known = new Set(status.findings.map(keyOf));
  const reported =
    isOutdated && live.proxies
      ? proxyTrouble({ ...NO_FACTS, proxies: { kind: 'answer', value: live.proxies } })
      : [];
  const loss = gone ? [statusFinding('primary-just-lost', [], { member: gone.name })] : [];
  const news = [...loss, ...reported].filter((one) => !known.has(keyOf(one)));
  const isAtWork =
    status.verdict.level === 'busy' || status.findings.some(({ isRunning }) => isRunning === true);
  const situation = {
    ...status,
    findings: [
      ...status.findings,
      ...judge(news, plannedIn(live.coordination ?? {})).findings,
      ...judge(isOutdated ? [statusFinding('check-outdated', [])] : [], () => isAtWork).findings,
    ],
    members: status.members.map((one) => (one === gone ? { ...one, timeline: undefined } : one)),
    proxies: status.proxies && (live.proxies?.proxies ?? status.proxies),
    lock: 'lock' in live ? (live.lock ?? ('free' as const)) : status.lock,
    request: pauseIn(live.request) ?? ('none' as const),
  };
  return { ...situation, verdict: clusterVerdict(situation) };
}
