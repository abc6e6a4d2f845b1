import { checkupOf, reportOf, valueOf, type Facts } from '../observe.js';
import { byValue, differing, type MemberValues } from './server/compare.js';
import { settingFindings } from './server/settings.js';
import type { Finding } from '../../domain/checks/finding.js';
import { configuration } from '../../domain/problems/findings/settings.js';

/** Notices about members that would behave differently as the primary. */
export function differenceFindings(facts: Facts): readonly Finding[] {
  return [...builds(facts), ...options(facts), ...settingFindings(facts), ...weakCommits(facts)];
}

function builds(facts: Facts): readonly Finding[] {
  // Where pgcm does not run on the database hosts, one daemon answers for all members.
  const answering = facts.nodes.filter(
    ({ inspection, api }) => inspection.kind === 'answer' && api.isShared !== true,
  );
  const groups = byValue(
    answering.flatMap((node): MemberValues => {
      const build = checkupOf(node)?.build ?? reportOf(facts, node.name)?.build;
      return build === undefined ? [] : [[node.name, build]];
    }),
  );
  return groups.length < 2 ? [] : [configuration('pgcm-builds-differ', [], { groups })];
}

function options({ nodes, coordination }: Facts): readonly Finding[] {
  const { syncMode, syncStandbys } = valueOf(coordination)?.spec ?? {};
  const overridden = [...(syncMode ? ['sync-mode'] : []), ...(syncStandbys ? ['sync-standbys'] : [])];
  const members = nodes.map((node) => ({
    member: node.name,
    settings: checkupOf(node)?.options ?? [],
    uncompared: overridden,
  }));
  return differing(members, false).map((one) => configuration('option-differs', [], one));
}

function weakCommits({ nodes }: Facts): readonly Finding[] {
  const placesOf = nodes.map((node) => [node.name, checkupOf(node)?.server?.weakCommits ?? []] as const);
  const places = [...new Set(placesOf.flatMap(([, found]) => found))];
  if (places.length === 0) return [];
  const members = placesOf.flatMap(([name, found]) => (found.length > 0 ? name : []));
  return [configuration('synchronous-commit-weak', members, { places })];
}
