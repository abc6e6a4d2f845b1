import type { Setting } from '../../domain/checks/checkup.js';
import { groupsOf } from '../../domain/groups.js';
import { checkupOf, reportOf, valueOf, type Facts } from '../observe.js';
import type { Finding } from '../../domain/checks/finding.js';
import { configuration, type MembersByValue } from '../../domain/problems/findings/settings.js';

/** Notices about members that would behave differently as the primary. */
export function differenceFindings(facts: Facts): readonly Finding[] {
  return [...builds(facts), ...options(facts), ...settings(facts), ...weakCommits(facts)];
}

type Values = readonly (readonly [member: string, value: string | undefined])[];

const byValue = (values: Values): MembersByValue =>
  groupsOf(values, ([, value]) => value).map((group) => [group[0][1], group.map(([member]) => member)]);

function builds(facts: Facts): readonly Finding[] {
  // Where pgcm does not run on the database hosts, one daemon answers for all members.
  const answering = facts.nodes.filter(
    ({ inspection, api }) => inspection.kind === 'answer' && api.isShared !== true,
  );
  const groups = byValue(
    answering.flatMap((node): Values => {
      const build = checkupOf(node)?.build ?? reportOf(facts, node.name)?.build;
      return build === undefined ? [] : [[node.name, build]];
    }),
  );
  return groups.length < 2 ? [] : [configuration('pgcm-builds-differ', [], { groups })];
}

interface Listed {
  readonly member: string;
  readonly settings: readonly Setting[];
  readonly uncompared: readonly string[];
}

/** Each name that has different values. @param hasDefaults whether a member that lacks a name has its default */
function differing(
  members: readonly Listed[],
  hasDefaults: boolean,
): readonly { readonly name: string; readonly groups: MembersByValue }[] {
  const names = new Set(members.flatMap((one) => one.settings.map(({ name }) => name)));
  return [...names].sort().flatMap((name) => {
    const groups = byValue(
      members.flatMap(({ member, settings: own, uncompared }): Values => {
        const value = own.find((one) => one.name === name)?.value;
        return (value === undefined && !hasDefaults) || uncompared.includes(name) ? [] : [[member, value]];
      }),
    );
    return groups.length < 2 ? [] : { name, groups };
  });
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

/** The values of further settings are left out, so that they do not bury other findings. */
const MOST_SETTINGS = 10;

function settings({ nodes, coordination }: Facts): readonly Finding[] {
  const managed = valueOf(coordination)?.spec?.settings ?? {};
  const intended = (valueOf(coordination)?.spec?.members ?? []).flatMap((one) => Object.keys(one.settings));
  const members = nodes.flatMap((node) => {
    const server = checkupOf(node)?.server;
    return server === undefined ? [] : [{ member: node.name, ...server }];
  });
  // `pending-restart` reports these, with the right advice.
  const pending = members.flatMap(({ pendingRestart }) => pendingRestart.map(({ name }) => name));
  const isExplained = (name: string): boolean =>
    intended.includes(name) || (name in managed && pending.includes(name));
  const all = differing(members, true).filter(({ name }) => !isExplained(name));
  const names = all.slice(MOST_SETTINGS).map(({ name }) => name);
  return [
    ...all.slice(0, MOST_SETTINGS).map((one) => configuration('setting-differs', [], one)),
    ...(names.length > 0 ? [configuration('more-settings-differ', [], { names })] : []),
  ];
}

function weakCommits({ nodes }: Facts): readonly Finding[] {
  const placesOf = nodes.map((node) => [node.name, checkupOf(node)?.server?.weakCommits ?? []] as const);
  const places = [...new Set(placesOf.flatMap(([, found]) => found))];
  if (places.length === 0) return [];
  const members = placesOf.flatMap(([name, found]) => (found.length > 0 ? name : []));
  return [configuration('synchronous-commit-weak', members, { places })];
}
