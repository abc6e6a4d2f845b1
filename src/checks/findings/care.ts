import type { Coordination } from '../../domain/cluster/coordination.js';
import type { CaChange, HostReport } from '../../domain/operations/upkeep.js';
import { versionFindings } from '../../domain/checks/versions.js';
import { isSameName } from '../absence.js';
import { siteFileProblems } from '../certificate-ends.js';
import { reportOf, topologyOf, valueOf, type Facts } from '../observe.js';
import { vanishedProxies } from './proxies.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

/** What `pgcm status` says about updates of the operating system. */
export function careFindings(facts: Facts): readonly Finding[] {
  const { reports = [], sortOrder, turn, caChange } = valueOf(facts.coordination) ?? {};
  const hosts = (facts.hosts && valueOf(facts.hosts)) ?? [];
  return [
    ...postgresFindings(reports),
    ...serviceFindings(hosts.filter(({ name }) => !isOff(name, facts))),
    ...programFindings(hosts),
    ...siteFileProblems(hosts),
    ...sortFindings({ reports, ...(sortOrder && { sortOrder }) }),
    ...changeFindings(caChange, hosts),
    ...(turn === undefined
      ? []
      : [
          notice(
            'turn',
            '',
            `${turn.host} ${turn.what}. Other jobs wait until it works again, or has made no progress for 10 minutes`,
            '',
          ),
        ]),
  ];
}

const RESTART = 'run: pgcm restart --pending';

function postgresFindings(reports: Coordination['reports']): readonly Finding[] {
  // Only a native cluster of builds with operations knows the command.
  const wayOut = reports.every(({ obeys }) => obeys === true)
    ? RESTART
    : 'restart PostgreSQL on the standbys, and then run: pgcm failover';
  const where = (exposure: string): string =>
    reports.flatMap((one) => (one.exposure === exposure ? one.name : [])).join(', ');
  const [mixed, exposed, uncopied] = [where('mixed'), where('exposed'), where('uncopied')];
  const harm = 'PostgreSQL runs from the files of its package, so an update of that package can break it';
  return [
    mixed !== '' &&
      finding(
        'mixed-program',
        mixed,
        "an update has replaced PostgreSQL's files under the running server, so functions and replication can fail",
        wayOut,
      ),
    exposed !== '' && notice('exposed-program', exposed, harm, wayOut),
    uncopied !== '' &&
      notice(
        'exposed-program',
        uncopied,
        `${harm}. pgcm could make no copy`,
        'to see why, run there: journalctl --unit pgcm-supervise',
      ),
  ].filter((one) => one !== false);
}

/** The report of a host outlives it. But a host that is off runs no code, and starts with the new one. */
function isOff(name: string, facts: Facts): boolean {
  const isOn = ({ id, host }: { readonly id: string; readonly host: string }): boolean =>
    id === name || isSameName(host, name);
  const lives =
    reportOf(facts, name) !== undefined ||
    facts.nodes.some((node) => node.name === name && node.inspection.kind === 'answer') ||
    valueOf(facts.proxies)?.proxies.some(isOn) === true;
  const isMember = topologyOf(facts)?.members.some((one) => one.name === name) === true;
  return !lives && (isMember || vanishedProxies(facts).some(isOn));
}

const MOST_HOSTS = 10;

function listOf(names: readonly string[]): string {
  const more = names.length > MOST_HOSTS ? ` and ${names.length - MOST_HOSTS} more` : '';
  return names.slice(0, MOST_HOSTS).join(', ') + more;
}

/** Hosts with the same version share a finding. */
function programFindings(hosts: readonly HostReport[]): readonly Finding[] {
  const all = hosts.flatMap(({ name, versions = {} }) => versionFindings(name, versions));
  return [...new Map(all.map((one) => [one.text, one])).values()].map((one) => ({
    ...one,
    subject: listOf(all.flatMap(({ text, subject }) => (text === one.text ? subject : []))),
  }));
}

function serviceFindings(hosts: readonly HostReport[]): readonly Finding[] {
  const lists = [...new Set(hosts.map(({ old }) => old.join(', ')))].filter(Boolean);
  return lists.map((units) => {
    const names = hosts.flatMap(({ name, old }) => (old.join(', ') === units ? name : []));
    const effect = /pgbouncer|vip/.test(units) ? ', when the clients of PgBouncer may reconnect once' : '';
    return notice(
      'old-code',
      listOf(names),
      `these services still run the code from before an update: ${units}`,
      RESTART + effect,
    );
  });
}

const READ = 'see "Sort order" in docs/updates.md';

function sortFindings({
  reports,
  sortOrder,
}: Pick<Coordination, 'reports' | 'sortOrder'>): readonly Finding[] {
  const differing = reports.flatMap(({ name, sortsOtherwise, primaryOf }) => {
    if (sortsOtherwise === undefined) return [];
    return primaryOf > 0
      ? [
          finding(
            'sort-order',
            name,
            `the primary's host has ${sortsOtherwise}, so its indexes can give wrong answers`,
            READ,
          ),
        ]
      : [
          notice(
            'sort-order',
            name,
            `this member sorts text with ${sortsOtherwise}, so it gets no readers`,
            READ,
          ),
        ];
  });
  const stale = sortOrder?.stale ?? [];
  if (stale.length === 0) return differing;
  const text = `the indexes in these databases were built with another sort order, and can give wrong answers: ${stale.join(', ')}`;
  return [...differing, finding('stale-indexes', '', text, `rebuild them: ${READ}`)];
}

function changeFindings(change: CaChange | undefined, hosts: readonly HostReport[]): readonly Finding[] {
  if (change === undefined || change.phase === 'done') return [];
  const problems = hosts
    .flatMap(({ name, problem }) => (problem === '' ? [] : `. ${name}: ${problem}`))
    .slice(0, 3);
  return [
    notice(
      'ca-change',
      '',
      `the CA is being replaced${problems.join('')}`,
      'to watch that, run: pgcm certificates replace-ca. To end it: pgcm cancel replace-ca',
    ),
  ];
}
