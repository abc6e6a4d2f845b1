import { under, type Finding } from '../../domain/checks/finding.js';
import { isHostOf } from '../../domain/checks/rehearsal.js';
import { circumstance } from '../../domain/problems/judge/findings.js';
import { platform } from '../../util/this-platform.js';
import { writers } from '../members.js';
import { addressOf, valueOf, type Facts } from '../observe.js';

/** Their usual advice is to start the host, or to give it up. */
const OF_SILENT_HOST: readonly string[] = ['member-unreported', 'inspection-unanswered'];

/** Changes the advice for a silent member whose host is known to run. */
export function onRunningHost(found: Finding, facts: Facts): Finding {
  const [member = ''] = found.hosts;
  if (!OF_SILENT_HOST.includes(found.code)) return found;
  if (facts.nodes.some(({ name, inspection }) => name === member && inspection.kind === 'answer'))
    return under(circumstance('under-running-supervise', member), found);
  const { showFirewall } = platform.commands;
  return hostRuns(member, facts)
    ? under(circumstance('under-running-host', member, { showFirewall }), found)
    : found;
}

/** Only answers from this very look count: the records of a lost host stay in etcd for some seconds. */
function hostRuns(name: string, facts: Facts): boolean {
  const senders = writers(facts).flatMap(({ inspection }) => valueOf(inspection)?.postgres?.senders ?? []);
  const host = { name, address: addressOf(facts, name) };
  const voters = (valueOf(facts.voters) ?? []).filter(({ hosts }) => isHostOf(hosts, host));
  return (
    voters.some(({ works }) => works) ||
    senders.some((one) => one.name === name && one.state === 'streaming' && one.stale === undefined)
  );
}
