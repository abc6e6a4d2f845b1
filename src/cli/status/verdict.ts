import { isWell, type ClusterStatus } from '../../checks/status.js';
import type { Line } from '../terminal/lines.js';
import { counted, plain } from '../text/format.js';

/** The first line of `pgcm status`. */
export function verdict(status: ClusterStatus): Line {
  if (isWell(status)) {
    const more = typeof status.lock === 'object' ? 'a switchover is running' : 'a failover would work';
    return { text: plain(`All is well. ${aboutPrimary(status)}, and ${more}.`), tone: 'good' };
  }
  const waiting = clientsWaiting(status);
  const facts = `${aboutPrimary(status)}${waiting === 0 ? '' : `, and ${waitText(waiting)}`}.`;
  const { length } = status.wrong;
  return length === 0
    ? { text: plain(`Not sure: some checks got no answer. ${facts}`), tone: 'doubtful' }
    : { text: plain(`Not well: ${counted(length, 'problem')}. ${facts}`), tone: 'bad' };
}

function aboutPrimary({ members }: ClusterStatus): string {
  const primaries = members.filter(({ role }) => role === 'primary');
  const [first, second] = primaries;
  if (first === undefined) {
    // Without etcd, no role is known. But only a server that is not in recovery has a timeline and no `streaming`.
    const writers = members.filter(
      ({ timeline, streaming }) => timeline !== undefined && streaming === undefined,
    );
    const names = writers.map(({ name }) => name).join(' and ');
    return names === '' ? 'pgcm sees no primary' : `PostgreSQL runs as a primary on ${names}`;
  }
  if (second !== undefined)
    return `${primaries.map(({ name }) => name).join(' and ')} claim to be the primary`;
  if (first.online === undefined) return `The last known primary is ${first.name}`;
  return first.online ? `${first.name} is the primary` : `The primary ${first.name} is offline`;
}

export function clientsWaiting({ proxies = [] }: ClusterStatus): number {
  return proxies.reduce((sum, proxy) => sum + proxy.clientsWaiting, 0);
}

export function waitText(clients: number): string {
  return clients > 1 ? `${clients} clients wait` : `${clients === 0 ? 'no' : '1'} client waits`;
}
