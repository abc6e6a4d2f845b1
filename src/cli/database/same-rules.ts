import type { RotationPlan } from '../../adapters/postgres/databases/plans.js';
import type { DatabaseSurvey, SurveyedRule } from '../../adapters/postgres/databases/survey.js';
import { PgcmError } from '../../domain/errors.js';
import { acceptsPassword, concernsRole } from '../../util/rules/evaluate.js';

type Surveyed = Pick<DatabaseSurvey, 'rules' | 'rulesFile' | 'databases'>;

/** Whether a rule applies to one of the two logins, but not to the other. */
function tellsApart({ first, from, to }: RotationPlan, rule: SurveyedRule, survey: Surveyed): boolean {
  // A rule with another method, such as cert, refuses a password that a later rule would accept.
  const takesPassword = (other: SurveyedRule): boolean =>
    acceptsPassword(other) && (other.type === 'local') === (rule.type === 'local');
  if (!survey.rules.slice(survey.rules.indexOf(rule)).some(takesPassword) && rule.method !== 'reject')
    return false;
  // The second login is a member of the first, and so of all its groups.
  const facts = { isMember: (_role: string, group: string) => group === first.name, fits: fitsPattern };
  const covers = (role: string): boolean => concernsRole(rule, role, facts) === true;
  const isPersonal =
    rule.databases.includes('sameuser') && survey.databases.some(({ name }) => name === first.name);
  return (
    covers(from.name) !== covers(to) || (isPersonal && covers(to) && !rule.databases.includes(first.name))
  );
}

function fitsPattern(role: string, pattern: string): boolean {
  try {
    return new RegExp(pattern.slice(1)).test(role);
  } catch {
    // PostgreSQL has another dialect.
    return false;
  }
}

/** @throws PgcmError `refused` if the new login would be refused where the present one is admitted, or the reverse */
export function requireSameRules(
  plan: RotationPlan,
  survey: Surveyed,
  counts: (rule: SurveyedRule) => boolean,
): void {
  const rule = survey.rules.find((one) => counts(one) && tellsApart(plan, one, survey));
  if (rule === undefined) return;
  const where = rule.isInSpec ? 'with pgcm config edit' : 'on each database host, and run pgcm reload';
  throw new PgcmError(
    'refused',
    `line ${rule.line} of ${survey.rulesFile} on the primary does not treat ${plan.from.name} and ${plan.to} alike. ` +
      `Name both roles in it, and their database instead of any sameuser. Do that ${where}`,
  );
}
