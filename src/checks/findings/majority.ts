import { isHostOf, type Voter } from '../../domain/checks/rehearsal.js';
import { hostIn } from '../../domain/address.js';
import { addressOf, primariesOf, valueOf, type Facts } from '../observe.js';
import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { ofHosts } from '../../domain/problems/findings/hosts.js';

/** etcd needs this many voting members to survive the loss of one. */
const ENOUGH_VOTERS = 3;

/** Whether etcd would lose its majority together with the host of the primary. */
export function losesMajority(facts: Facts): boolean {
  const [voters = [], [name]] = [valueOf(facts.voters), primariesOf(facts)];
  if (name === undefined || voters.length === 0 || isInDoubt(voters, facts)) return false;
  const primary = { name, address: addressOf(facts, name) };
  const left = voters.filter(({ works, hosts }) => works && !isHostOf(hosts, primary));
  return 2 * left.length <= voters.length;
}

/** Checks that every voting member of etcd works, and that a failover would find a majority of them. */
export function majorityFindings(facts: Facts): readonly Finding[] {
  if (facts.voters.kind !== 'answer') return [];
  const voters = facts.voters.value;
  if (voters === undefined) return [asNotice(ofHosts('voters-not-reached', []))];
  if (isInDoubt(voters, facts)) return [ofHosts('voters-unanswered', [])];
  const fatalHost = losesMajority(facts) ? primariesOf(facts)[0] : undefined;
  const silent = voters.filter(({ works }) => !works);
  const hasMajority = 2 * silent.length < voters.length;
  if (silent.length > 0)
    return silent.map((voter) => {
      const why = isSuperviseSilent(voter, facts) ? 'voter-host-down' : 'voter-silent';
      const values = {
        addresses: voter.hosts,
        fatalHost,
        hasMajority,
        isHostUp: hasSupervise(voter, facts, 'answer'),
      };
      return ofHosts(voter.isStalled === true ? 'voter-stalled' : why, voter.name, values);
    });
  const runsPostgres = (valueOf(facts.coordination)?.reports ?? []).length > 0;
  const found = ofHosts('too-few-voters', [], { voters: voters.length, fatalHost, runsPostgres });
  if (fatalHost !== undefined) return [found];
  return voters.length >= ENOUGH_VOTERS || !runsPostgres ? [] : [asNotice(found)];
}

/** A read of etcd needs a majority. If it has worked, and the hosts of the silent majority answer, this host is too slow or cut off. */
function isInDoubt(voters: readonly Voter[], facts: Facts): boolean {
  const silent = voters.filter(
    (one) => !one.works && one.isStalled !== true && !isSuperviseSilent(one, facts),
  );
  return facts.route.kind === 'answer' && 2 * silent.length > voters.length;
}

const isSuperviseSilent = (voter: Voter, facts: Facts): boolean => hasSupervise(voter, facts, 'failure');

function hasSupervise({ name, hosts }: Voter, { nodes }: Facts, kind: 'answer' | 'failure'): boolean {
  const found = nodes.flatMap(({ api, inspection }) =>
    inspection.kind === kind ? hostIn(api.endpoint) : [],
  );
  return hosts.some((address) => isHostOf(found, { name, address }));
}
