import { asNotice, type Finding } from '../../../domain/checks/finding.js';
import { secondLoginOf } from '../../../domain/cluster/services.js';
import { groupsOf } from '../../../domain/groups.js';
import { mistakeInPool } from '../../../domain/operations/spec-pools.js';
import { ofEndpoints } from '../../../domain/problems/findings/endpoints.js';
import { unprefixed } from '../../../domain/problems/findings/phrases.js';
import {
  DUMP_TOOLS,
  NEED_LASTS,
  type KeptState,
  type SessionFeature,
  type SessionUse,
} from '../../../domain/routing/session-use.js';
import { checkupOf, primaryInspection, proxiesOf, type Facts } from '../../observe.js';
import { proxiedPids } from '../endpoints.js';
import { followsSpec } from '../pools.js';

/** Clients that keep something in their connection between two transactions. */

const MOST_CLIENTS = 10;

/** Those that are pooled, and so lose it. */
export function needsSessionFindings(facts: Facts): readonly Finding[] {
  return [presentUses(facts), countedUses(facts), pooledTools(facts)].flatMap((found) =>
    found.slice(0, MOST_CLIENTS),
  );
}

export interface RoleKeepingState {
  readonly user: string;
  readonly database: string;
  readonly features: readonly SessionFeature[];
}

/**
 * The roles that have been seen to keep state, at any time and in either mode. Dumps do not count, because they can use port 6433.
 * @param database undefined means all
 */
export function rolesKeepingState(facts: Facts, database?: string): readonly RoleKeepingState[] {
  const proxied = proxiedPids(proxiesOf(facts));
  const uses = [...counted(facts), ...present(facts).filter(({ pid }) => proxied.has(pid))].filter(
    (use) => use.feature !== 'dump' && use.database === (database ?? use.database),
  );
  return groupsOf(uses, (use) => [use.user, use.database]).map((group) => ({
    user: group[0].user,
    database: group[0].database,
    features: [...new Set(group.map(({ feature }) => feature))].sort(),
  }));
}

const counted = ({ nodes }: Facts): readonly KeptState[] =>
  nodes.flatMap((node) => checkupOf(node)?.server?.keptState ?? []);

const present = (facts: Facts): readonly SessionUse[] =>
  primaryInspection(facts)?.checkup?.server?.sessionUses ?? [];

/** Without a command, the template decides the mode, and the cure is the session endpoint. */
function cureFor(facts: Facts, database: string): { readonly command?: string } {
  if (!followsSpec(facts)) return {};
  const own = `database.${database}.pool-mode`;
  const isPlain = mistakeInPool(own, 'transaction') === undefined;
  return { command: `pgcm config set ${isPlain ? own : 'pool-mode'}=session` };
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
