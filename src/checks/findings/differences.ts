import type { Setting } from '../../domain/checks/checkup.js';
import { checkupOf, reportOf, valueOf, type Facts } from '../observe.js';
import { notice, type Finding } from '../../domain/checks/finding.js';

/** Notices about members that would behave differently as the primary. */
export function differenceFindings(facts: Facts): readonly Finding[] {
  return [...builds(facts), ...options(facts), ...settings(facts), ...weakCommits(facts)];
}

type Values = readonly (readonly [member: string, value: string])[];

/** Returns a text such as `8MB on pg01; 4MB on pg02, pg03`, or undefined if all members have the same value. */
function describe(values: Values): string | undefined {
  const distinct = [...new Set(values.map(([, value]) => value))];
  if (distinct.length < 2) return undefined;
  const membersWith = (value: string): string =>
    values.flatMap(([member, one]) => (one === value ? member : [])).join(', ');
  return distinct.map((value) => `${value} on ${membersWith(value)}`).join('; ');
}

function builds(facts: Facts): readonly Finding[] {
  // Where pgcm does not run on the database hosts, one daemon answers for all members.
  const answering = facts.nodes.filter(
    ({ inspection, api }) => inspection.kind === 'answer' && api.isShared !== true,
  );
  const text = describe(
    answering.map((node) => [
      node.name,
      checkupOf(node)?.build ?? reportOf(facts, node.name)?.build ?? '0.1.0 or older',
    ]),
  );
  if (text === undefined) return [];
  const wayOut = 'finish the upgrade; to see what is installed, run on each host: pgcm version';
  return [notice('builds-differ', '', `the members run different builds of pgcm: ${text}`, wayOut)];
}

interface Listed {
  readonly member: string;
  readonly settings: readonly Setting[];
  readonly uncompared: readonly string[];
}

/** Returns each name that has different values, with a description of the values. */
function differing(
  members: readonly Listed[],
  missing: string | undefined,
): readonly (readonly [string, string])[] {
  const names = new Set(members.flatMap((one) => one.settings.map(({ name }) => name)));
  return [...names].sort().flatMap((name) => {
    const text = describe(
      members.flatMap(({ member, settings: own, uncompared }): Values => {
        const value = own.find((one) => one.name === name)?.value ?? missing;
        return value === undefined || uncompared.includes(name) ? [] : [[member, value || "''"]];
      }),
    );
    return text === undefined ? [] : [[name, text] as const];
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
  const wayOut =
    "set one value in pgcm's configuration on all members, and run there: systemctl restart pgcm-supervise";
  return differing(members, undefined).map(([name, text]) =>
    notice('settings-differ', '', `pgcm's option ${name} differs: ${text}`, wayOut),
  );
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
  const all = differing(members, 'the default').filter(([name]) => !isExplained(name));
  const texts = all.slice(0, MOST_SETTINGS).map(([name, text]) => `the setting ${name} differs: ${text}`);
  const rest = all.slice(MOST_SETTINGS).map(([name]) => name);
  if (rest.length > 0) texts.push(`these settings differ, too: ${rest.join(', ')}`);
  const wayOut =
    'unless this is intended, set one value on all members, and run there: SELECT pg_reload_conf()';
  return texts.map((text) => notice('settings-differ', '', text, wayOut));
}

function weakCommits({ nodes }: Facts): readonly Finding[] {
  const placesOf = nodes.map((node) => [node.name, checkupOf(node)?.server?.weakCommits ?? []] as const);
  const places = [...new Set(placesOf.flatMap(([, found]) => found))];
  if (places.length === 0) return [];
  const members = placesOf.flatMap(([name, found]) => (found.length > 0 ? name : []));
  const more = places.length > MOST_SETTINGS ? `, and in ${places.length - MOST_SETTINGS} more places` : '';
  const text = `synchronous_commit is ${places.slice(0, MOST_SETTINGS).join(', ')}${more}: a failover can lose such commits`;
  const wayOut = 'unless this is intended, set it to on with ALTER SYSTEM, ALTER ROLE or ALTER DATABASE';
  return [notice('weak-commit', members.join(', '), text, wayOut)];
}
