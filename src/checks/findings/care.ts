import type { Coordination } from '../../domain/cluster/coordination.js';
import type { CaChange, HostReport } from '../../domain/operations/upkeep.js';
import { versionFindings } from '../../domain/checks/versions.js';
import { groupsOf } from '../../domain/groups.js';
import { siteFileProblems } from '../certificate-ends.js';
import { reportOf, topologyOf, valueOf, type Facts } from '../observe.js';
import { runsOn } from './absent.js';
import { vanishedProxies } from './proxies.js';
import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { care } from '../../domain/problems/findings/care.js';
import { some, unprefixed } from '../../domain/problems/findings/phrases.js';
import { foreign } from '../../domain/problems/problem.js';
import { platform } from '../../util/this-platform.js';

/** What `pgcm status` says about updates of the operating system. */
export function careFindings(facts: Facts): readonly Finding[] {
  const { reports = [], sortOrder, turn, caChange } = valueOf(facts.coordination) ?? {};
  const hosts = valueOf(facts.hosts) ?? [];
  return [
    ...postgresFindings(reports),
    ...shared(hosts.filter(({ name }) => !isOff(name, facts)).flatMap(oldServices)),
    ...shared(hosts.flatMap(({ name, versions = {} }) => versionFindings(name, versions, platform))),
    ...siteFileProblems(hosts),
    ...sortFindings(reports, sortOrder?.stale),
    ...changeFindings(caChange, hosts),
    ...(turn ? [unprefixed(care('host-has-turn', turn.host, { work: turn.what }))] : []),
  ];
}

function postgresFindings(reports: Coordination['reports']): readonly Finding[] {
  const isNative = reports.every(({ obeys }) => obeys === true);
  const where = (exposure: string): readonly string[] =>
    reports.flatMap((one) => (one.exposure === exposure ? one.name : []));
  return [
    care('program-replaced', where('mixed'), { isNative }),
    care('program-exposed', where('exposed'), { isNative }),
    care('program-not-copied', where('uncopied')),
  ].filter(({ hosts }) => hosts.length > 0);
}

/** The report of a host outlives it. But a host that is off runs no code, and starts with the new one. */
function isOff(name: string, facts: Facts): boolean {
  const lives =
    reportOf(facts, name) !== undefined ||
    facts.nodes.some((node) => node.name === name && node.inspection.kind === 'answer') ||
    valueOf(facts.proxies)?.proxies.some((one) => runsOn(one, name)) === true;
  const isMember = topologyOf(facts)?.members.some((one) => one.name === name) === true;
  return !lives && (isMember || vanishedProxies(facts).some((one) => runsOn(one, name)));
}

/** Hosts with the same code and values share a finding. Its text must not name a host. */
function shared(all: readonly Finding[]): readonly Finding[] {
  return groupsOf(all, ({ code, values }) => [code, values]).map((group) => {
    const hosts = group.flatMap((one) => one.hosts);
    return { ...group[0], hosts, subject: some(hosts) };
  });
}

function oldServices({ name, old: units }: HostReport): readonly Finding[] {
  const mayReconnect = units.some((unit) => /pgbouncer|vip/.test(unit));
  return units.length === 0 ? [] : [care('old-services', name, { units, mayReconnect })];
}

function sortFindings(
  reports: Coordination['reports'],
  databases: readonly string[] = [],
): readonly Finding[] {
  const differing = reports.flatMap(({ name, sortsOtherwise: libraries, primaryOf }) => {
    if (libraries === undefined) return [];
    return primaryOf > 0
      ? care('primary-sorts-otherwise', name, { libraries })
      : asNotice(care('standby-sorts-otherwise', name, { libraries }));
  });
  if (databases.length === 0) return differing;
  return [...differing, care('indexes-sorted-otherwise', [], { databases })];
}

function changeFindings(change: CaChange | undefined, hosts: readonly HostReport[]): readonly Finding[] {
  if (change === undefined || change.phase === 'done') return [];
  const errors = hosts.flatMap(({ name, problem }) =>
    problem === '' ? [] : { host: name, error: foreign(problem) },
  );
  return [care('ca-being-replaced', [], { errors: errors.slice(0, 3) })];
}
