import type { AccessRule } from '../../domain/checks/checkup.js';
import type { RuleFacts } from './evaluate.js';

/** A server's rules for TCP, with all that it takes to decide a login. */
export interface SiteRules {
  readonly rules: readonly SiteRule[];
  /** Missing if no rule has a group, a pattern, `sameuser` or `samerole`. */
  readonly names?: SiteNames | undefined;
  /** The address at which PostgreSQL sees the host that has asked. Missing on its socket. */
  readonly caller?: string | undefined;
}

export interface SiteRule extends AccessRule {
  /** The line in pg_hba.conf. */
  readonly line?: number | undefined;
}

export interface SiteNames {
  readonly databases: readonly string[];
  /** The direct and indirect members of each group that the rules can ask about. */
  readonly members: ReadonlyMap<string, ReadonlySet<string>>;
  /** The roles and databases that each pattern matches. */
  readonly matching: ReadonlyMap<string, ReadonlySet<string>>;
}

export const factsOf = ({ names }: Pick<SiteRules, 'names'>): RuleFacts => ({
  isMember: (role, group) => names?.members.get(group)?.has(role) === true,
  fits: (name, pattern) => names?.matching.get(pattern)?.has(name) === true,
});
