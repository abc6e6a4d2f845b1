import { isHostOf, type Voter } from '../../domain/checks/rehearsal.js';
import { addressOf, primariesOf, valueOf, type Facts } from '../observe.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

/** etcd needs this many voting members to survive the loss of one. */
const ENOUGH_VOTERS = 3;

/** Whether etcd would lose its majority together with the host of the primary. */
export function losesMajority(facts: Facts): boolean {
  const [voters = [], [name]] = [valueOf(facts.voters), primariesOf(facts)];
  if (name === undefined || voters.length === 0) return false;
  const primary = { name, address: addressOf(facts, name) };
  const left = voters.filter(({ works, hosts }) => works && !isHostOf(hosts, primary));
  return 2 * left.length <= voters.length;
}

/** Checks that every voting member of etcd works, and that a failover would find a majority of them. */
export function majorityFindings(facts: Facts): readonly Finding[] {
  if (facts.voters.kind !== 'answer') return [];
  const voters = facts.voters.value;
  if (voters === undefined) {
    const text =
      'pgcm cannot tell whether each member of etcd works, because this host reaches none at its own address';
    return [notice('not-checked', '', text, 'run pgcm status on a database host')];
  }
  const [primary = ''] = primariesOf(facts);
  const isFatal = losesMajority(facts);
  const loss = `If the host of the primary ${primary} is lost, etcd has no majority, and there is no failover`;
  const silent = voters.filter(({ works }) => !works);
  const hasMajority = 2 * silent.length < voters.length;
  if (silent.length > 0)
    return silent.map((voter) => silentVoter(voter, isFatal ? `. ${loss}` : '', hasMajority, facts));
  const count = voters.length === 1 ? 'only one voting member' : `only ${voters.length} voting members`;
  const runsPostgres = (valueOf(facts.coordination)?.reports ?? []).length > 0;
  const wayOut = runsPostgres
    ? 'if pgcm created this etcd, add a database host or a witness. To get the join command, run: pgcm token. On a host that was left behind by a recovery, run: pgcm repair-etcd'
    : 'add members to etcd on other hosts';
  if (isFatal) return [finding('etcd-majority', '', `etcd has ${count}. ${loss}`, wayOut)];
  if (voters.length >= ENOUGH_VOTERS || !runsPostgres) return [];
  return [
    notice(
      'etcd-majority',
      '',
      `etcd has ${count}. While one of them is down, no standby can be promoted`,
      wayOut,
    ),
  ];
}

function silentVoter(voter: Voter, consequence: string, hasMajority: boolean, facts: Facts): Finding {
  const { name, hosts, isStalled } = voter;
  if (isStalled === true)
    return finding(
      'etcd-member-down',
      name,
      `this member of etcd (${hosts.join(', ')}) answers, but does not store writes in time. The disk of its data directory probably hangs${consequence}`,
      'check the storage of that host, and run there: journalctl --dmesg',
    );
  const ifMostAreLost =
    '. If most hosts of a native cluster are lost for good, run on a surviving database host: pgcm recover --dry-run';
  if (isSuperviseSilent(voter, facts))
    return finding(
      'etcd-member-down',
      name,
      `this host (${hosts.join(', ')}) seems down: its member of etcd does not answer, nor does its pgcm${consequence}`,
      `start that host, or check its network and services${hasMajority ? '' : ifMostAreLost}`,
    );
  const otherwise = hasMajority
    ? '. If it has lost its data or has a new address, run there: pgcm repair-etcd'
    : ifMostAreLost;
  const text = `this member of etcd (${hosts.join(', ')}) does not answer, or has lost the others${consequence}`;
  return finding(
    'etcd-member-down',
    name,
    text,
    `start that host, check the firewalls, or run there: systemctl status pgcm-etcd etcd${otherwise}`,
  );
}

function isSuperviseSilent({ name, hosts }: Voter, { nodes }: Facts): boolean {
  const silent = nodes.flatMap(({ api, inspection }) =>
    inspection.kind === 'failure' ? api.endpoint.replace(/:\d+$/, '') : [],
  );
  return hosts.some((address) => isHostOf(silent, { name, address }));
}
