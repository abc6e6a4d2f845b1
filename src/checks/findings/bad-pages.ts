import { newsOf } from '../../domain/backup/backup-schedule.js';
import { finding, type Finding } from '../../domain/checks/finding.js';
import type { NodeFacts } from '../node-facts.js';
import { checkupOf, primaryNode, reportOf, topologyOf, valueOf, type Facts } from '../observe.js';

/** The members whose PostgreSQL has read a page with a wrong checksum. */
export function badPageFindings(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) => {
    const places = failuresOf(node, facts);
    if (places.length === 0) return [];
    const text = `the data has a bad page. Checksum failures: ${places.join('; ')}`;
    return finding(
      'bad-page',
      node.name,
      text,
      `${cure(node, facts)}. See "A bad page" in docs/troubleshooting.md`,
    );
  });
}

/** pgBackRest reads the files itself, so PostgreSQL does not count what it finds. */
export function badBackupFindings(facts: Facts): readonly Finding[] {
  const known = valueOf(facts.coordination) ?? { reports: [] };
  const newest = newsOf(known).state?.backups.at(-1);
  if (known.spec?.backup?.isOn !== true || newest?.hasBadPages !== true) return [];
  const text = `the backup ${newest.label} has copied a bad page from the primary of that time`;
  const wayOut =
    'get the good copy from a standby or an earlier backup: see "A bad page" in docs/troubleshooting.md. Then run: pgcm backup now --full';
  return [finding('bad-page', '', text, wayOut)];
}

/** PostgreSQL does not always count what a copy has met, so the member that made the copy reports it. */
function failuresOf(node: NodeFacts, facts: Facts): readonly string[] {
  const counted = (checkupOf(node)?.server?.checksumFailures ?? []).map(
    ({ database, count, lastAt }) =>
      `${count} in ${database === '' ? 'the shared catalogs' : `the database ${database}`}, the last at ${lastAt}`,
  );
  const reports = valueOf(facts.coordination)?.reports ?? [];
  const timeline = reportOf(facts, node.name)?.primaryOf;
  const met = reports.find(({ badPage, record }) => badPage !== undefined && record === timeline);
  return met === undefined ? counted : [...counted, `in a copy for ${met.name}, ${met.badPage ?? ''}`];
}

const seemsGood = (node: NodeFacts, facts: Facts): boolean =>
  checkupOf(node)?.server !== undefined && failuresOf(node, facts).length === 0;

/** A member without failures may just not have read the page. So the advice begins with a check. */
function cure({ name }: NodeFacts, facts: Facts): string {
  const primary = primaryNode(facts);
  const rebuild =
    reportOf(facts, name)?.obeys === true
      ? `run: pgcm rebuild ${name}`
      : `copy ${name} anew with the cluster manager`;
  if (primary !== undefined && seemsGood(primary, facts))
    return `check that ${primary.name} can read the data, then ${rebuild}`;
  if (primary?.name !== name) return 'keep this data until the cluster has a primary without bad pages';
  const standbys = facts.nodes.filter(
    (one) => seemsGood(one, facts) && valueOf(one.inspection)?.postgres?.receiving,
  );
  const synchronous = topologyOf(facts)?.members.find(({ syncState }) => syncState === 'sync')?.name;
  const good = standbys.find((one) => one.name === synchronous) ?? standbys[0];
  return good === undefined
    ? 'rebuild no standby. Look for a good copy on each of them, or in a backup from before the damage'
    : `rebuild no standby. Check that ${good.name} can read the data, and run: pgcm failover --to ${good.name}. Then ${rebuild}`;
}
