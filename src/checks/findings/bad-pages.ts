import { newsOf } from '../../domain/backup/backup-schedule.js';
import type { Finding } from '../../domain/checks/finding.js';
import type { NodeFacts } from '../node-facts.js';
import { checkupOf, primaryNode, reportOf, topologyOf, valueOf, type Facts } from '../observe.js';
import { memberFinding, type BadPages } from '../../domain/problems/members/findings.js';

/** The members whose PostgreSQL has read a page with a wrong checksum. */
export function badPageFindings(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) => {
    if (!hasFailures(node, facts)) return [];
    const isNative = reportOf(facts, node.name)?.obeys === true;
    return memberFinding('member-has-bad-page', node.name, {
      ...failuresOf(node, facts),
      ...cure(node, facts),
      isNative,
    });
  });
}

/** pgBackRest reads the files itself, so PostgreSQL does not count what it finds. */
export function badBackupFindings(facts: Facts): readonly Finding[] {
  const known = valueOf(facts.coordination) ?? { reports: [] };
  const newest = newsOf(known).state?.backups.at(-1);
  if (known.spec?.backup?.isOn !== true || newest?.hasBadPages !== true) return [];
  return [memberFinding('backup-has-bad-page', [], { label: newest.label })];
}

/** PostgreSQL does not always count what a copy has met, so the member that made the copy reports it. */
function failuresOf(node: NodeFacts, facts: Facts): Pick<BadPages, 'counted' | 'copy'> {
  const counted = checkupOf(node)?.server?.checksumFailures ?? [];
  const reports = valueOf(facts.coordination)?.reports ?? [];
  const timeline = reportOf(facts, node.name)?.primaryOf;
  const met = reports.find(({ badPage, record }) => badPage !== undefined && record === timeline);
  return { counted, copy: met && { member: met.name, page: met.badPage ?? '' } };
}

function hasFailures(node: NodeFacts, facts: Facts): boolean {
  const { counted, copy } = failuresOf(node, facts);
  return counted.length > 0 || copy !== undefined;
}

const seemsGood = (node: NodeFacts, facts: Facts): boolean =>
  checkupOf(node)?.server !== undefined && !hasFailures(node, facts);

function cure({ name }: NodeFacts, facts: Facts): Pick<BadPages, 'cure' | 'source'> {
  const primary = primaryNode(facts);
  if (primary !== undefined && seemsGood(primary, facts)) return { cure: 'primary', source: primary.name };
  if (primary?.name !== name) return { cure: 'keep', source: '' };
  const standbys = facts.nodes.filter(
    (one) => seemsGood(one, facts) && valueOf(one.inspection)?.postgres?.receiving,
  );
  const synchronous = topologyOf(facts)?.members.find(({ syncState }) => syncState === 'sync')?.name;
  const good = standbys.find((one) => one.name === synchronous) ?? standbys[0];
  return good === undefined ? { cure: 'search', source: '' } : { cure: 'standby', source: good.name };
}
