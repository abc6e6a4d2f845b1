import { asNotice, type Finding } from '../../../domain/checks/finding.js';
import { secondLoginOf } from '../../../domain/cluster/services.js';
import { groupsOf } from '../../../domain/groups.js';
import { poolRulesOf } from '../../../domain/operations/spec-pools.js';
import { ofEndpoints } from '../../../domain/problems/findings/endpoints.js';
import { unprefixed } from '../../../domain/problems/findings/phrases.js';
import { givesSessions } from '../../../domain/routing/pool-state.js';
import {
  DUMP_TOOLS,
  NEED_LASTS,
  type KeptState,
  type SessionUse,
} from '../../../domain/routing/session-use.js';
import { checkupOf, primaryInspection, proxiesOf, valueOf, type Facts } from '../../observe.js';
import { followsSpec } from '../pools.js';

/** Clients that keep something in their connection between two transactions. */

const MOST_CLIENTS = 10;

/** Those that are pooled, and so lose it. */
export function needsSessionFindings(facts: Facts): readonly Finding[] {
  return [presentUses(facts), countedUses(facts), pooledTools(facts)].flatMap((found) =>
    found.slice(0, MOST_CLIENTS),
  );
}

const counted = ({ nodes }: Facts): readonly KeptState[] =>
  nodes.flatMap((node) => checkupOf(node)?.server?.keptState ?? []);

const present = (facts: Facts): readonly SessionUse[] =>
  primaryInspection(facts)?.checkup?.server?.sessionUses ?? [];

/** Without a command, the template decides the mode, and the cure is the session endpoint. */
function cureFor(facts: Facts, database: string): { readonly command?: string } {
  const hosts = proxiesOf(facts).map(({ pools }) => pools);
  if (!followsSpec(facts) || !hosts.every((setup) => setup?.hasModes)) return {};
  const rules = poolRulesOf(valueOf(facts.coordination)?.spec?.pools);
  // While all databases are pooled, no single one can have sessions.
  const names = [
    ...(hosts.every((setup) => givesSessions(rules, setup)) ? [] : ['pool-mode']),
    ...(rules.database.get(database)?.mode === undefined ? [] : [`database.${database}.pool-mode`]),
  ];
  return names.length === 0
    ? {}
    : { command: `pgcm config set ${names.map((name) => `${name}=session`).join(' ')}` };
}

function presentUses(facts: Facts): readonly Finding[] {
  const pooled = new Set(proxiesOf(facts).flatMap(({ backends }) => backends?.pooled ?? []));
  const uses = present(facts).filter(({ pid }) => pooled.has(pid));
  return groupsOf(uses, (one) => [one.user, one.database, one.application, one.feature]).map(([use]) =>
    ofEndpoints('pooled-session-feature', [], { ...use, ...cureFor(facts, use.database) }),
  );
}

/** A finding ends as soon as no host pools its database any more. */
function countedUses(facts: Facts): readonly Finding[] {
  const pooled = proxiesOf(facts).flatMap(({ pooledDatabases = [] }) => pooledDatabases);
  const recent = counted(facts).filter(({ age }) => age < NEED_LASTS);
  return groupsOf(recent, (one) => [one.user, one.database, one.feature]).flatMap(
    ([{ user, database, feature }]) => {
      const pools = pooled.filter((one) => one.database === database);
      if (pools.length === 0) return [];
      const values = { user, database, ...cureFor(facts, database) };
      const logins = [user, secondLoginOf(user)];
      const hasSessions = pools.some(({ sessionUsers }) => sessionUsers.some((one) => logins.includes(one)));
      return feature === 'advisory-lock' && hasSessions
        ? asNotice(ofEndpoints('lock-may-be-pooled', [], values))
        : ofEndpoints('pooled-session-state', [], { ...values, feature });
    },
  );
}

function pooledTools(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap(({ id, pooledTools: tools = [] }) =>
    tools.map(({ user, database, application }) => {
      const values = { user, database, ...cureFor(facts, database) };
      return DUMP_TOOLS.includes(application)
        ? unprefixed(ofEndpoints('pooled-tool', id, { ...values, application }))
        : ofEndpoints('pooled-session-state', id, { ...values, feature: 'other' });
    }),
  );
}
