import { answersAsPrimary, type MemberStatus } from '../../checks/members.js';
import type { ClusterStatus } from '../../checks/status.js';
import type { Line } from '../terminal/lines.js';
import { counted, plain } from '../text/format.js';
import { isWell } from '../../domain/checks/verdict.js';
import { busyWith } from '../../checks/repairs.js';

/** The first line of `pgcm status`. @param problems how many entries stand under "Wrong" */
export function verdict(status: ClusterStatus, problems: number): Line {
  if (isWell(status)) {
    const more = typeof status.lock === 'object' ? 'a switchover is running' : 'a failover would work';
    return { text: plain(`All is well. ${aboutPrimary(status)}, and ${more}.`), tone: 'good' };
  }
  const waiting = clientsWaiting(status);
  const facts = `${aboutPrimary(status)}${waiting === 0 ? '' : `, and ${waitText(waiting)}`}.`;
  const work = busyWith(status);
  if (work !== undefined) return { text: plain(`Busy: ${work}. ${facts}`), tone: 'doubtful' };
  return status.wrong.length === 0
    ? { text: plain(`Not sure: some checks got no answer. ${facts}`), tone: 'doubtful' }
    : { text: plain(`Not well: ${counted(problems, 'problem')}. ${facts}`), tone: 'bad' };
}

function aboutPrimary({ members }: ClusterStatus): string {
  const names = (some: readonly MemberStatus[]): string => some.map(({ name }) => name).join(' and ');
  const listed = members.filter(({ role }) => role === 'primary');
  const answering = listed.filter(answersAsPrimary);
  const [first, second] = answering;
  if (second !== undefined) return `${names(answering)} claim to be the primary`;
  if (first?.online === true) return `${first.name} is the primary`;
  if (first !== undefined && first.online === undefined) return `The last known primary is ${first.name}`;
  // Without etcd, no role is known. And a new primary may be faster than the cluster manager's view.
  const writers = members.filter(answersAsPrimary);
  if (writers.length > 0) return `PostgreSQL runs as a primary on ${names(writers)}`;
  if (listed.length === 0) return 'pgcm sees no primary';
  const how = listed.some(({ timeline }) => timeline !== undefined) ? 'runs as a standby' : 'does not answer';
  return `pgcm sees no primary: ${names(listed)} had that role, but ${how}`;
}

export function clientsWaiting({ proxies = [] }: ClusterStatus): number {
  return proxies.reduce((sum, proxy) => sum + proxy.clientsWaiting, 0);
}

export function waitText(clients: number): string {
  return clients > 1 ? `${clients} clients wait` : `${clients === 0 ? 'no' : '1'} client waits`;
}
