import {
  LONGEST_NAME,
  rolesOfService,
  secondLoginOf,
  SERVICE_ROLES,
} from '../../../domain/cluster/services.js';
import { PgcmError } from '../../../domain/errors.js';
import { shellWord } from '../../../util/text/shell-word.js';
import type { SurveyedDatabase, SurveyedRole } from './survey.js';

/** What is left to do, judged from the catalogs. The command shows it, and the primary judges again before it acts. */

interface Catalogs {
  readonly roles: readonly SurveyedRole[];
  readonly databases: readonly SurveyedDatabase[];
}

export interface ServicePlan {
  readonly name: string;
  readonly missingRoles: readonly string[];
  readonly database: 'missing' | 'unfinished' | 'ready';
  /** The roles that have yet to get their first password. */
  readonly newRoles: readonly string[];
}

const refusal = (text: string): PgcmError => new PgcmError('refused', text);

export const purposeOf = (database: string, role: string): string | undefined =>
  SERVICE_ROLES[rolesOfService(database).indexOf(role)]?.purpose;

/** @throws PgcmError `refused` if pgcm has not made a database or a role that has one of the names */
export function planService(name: string, { roles, databases }: Catalogs): ServicePlan {
  const wanted = rolesOfService(name);
  const found = roles.filter((role) => wanted.includes(role.name));
  const database = databases.find((one) => one.name === name);
  const foreign = [
    ...(database === undefined || database.owner === wanted[0] ? [] : [`the database ${name}`]),
    ...found.flatMap((role) => (role.madeAs === purposeOf(name, role.name) ? [] : `the role ${role.name}`)),
  ];
  if (foreign.length > 0)
    throw refusal(
      `pgcm database has not made ${foreign.join(' and ')}, and takes nothing over. Choose another name`,
    );
  const missingRoles = wanted.filter((role) => !found.some((one) => one.name === role));
  return {
    name,
    missingRoles,
    database: database === undefined ? 'missing' : database.isUnfinished ? 'unfinished' : 'ready',
    newRoles: wanted.filter(
      (role) => missingRoles.includes(role) || found.some((one) => one.name === role && one.isNew),
    ),
  };
}

/** What a second login was made as. The comment also tells which of the two has the newer password. */
export const SECOND_LOGIN = { newer: 'second login', older: 'second login (older)' } as const;

export interface LoginPair {
  readonly first: SurveyedRole;
  /** Undefined before the first rotation. */
  readonly second: SurveyedRole | undefined;
}

export const isSecondLogin = ({ madeAs }: SurveyedRole): boolean =>
  madeAs === SECOND_LOGIN.newer || madeAs === SECOND_LOGIN.older;

/** @param name either of the two logins */
export function pairOf(name: string, roles: readonly SurveyedRole[]): LoginPair {
  const named = roles.find((role) => role.name === name);
  if (named === undefined) throw refusal(`there is no role ${name}. See: pgcm database list`);
  const first = isSecondLogin(named) ? roles.find((role) => secondLoginOf(role.name) === name) : named;
  if (first === undefined) throw refusal(`${name} is the second login of a role that was renamed or dropped`);
  const second = roles.find((role) => role.name === secondLoginOf(first.name) && isSecondLogin(role));
  return { first, second };
}

/** The logins that have a password, the newer first. */
export function liveLogins({ first, second }: LoginPair): readonly SurveyedRole[] {
  const both = second === undefined ? [first] : [first, second];
  return (second?.madeAs === SECOND_LOGIN.newer ? both.toReversed() : both).filter(({ logsIn }) => logsIn);
}

export interface RotationPlan extends LoginPair {
  /** The login that the clients use now. */
  readonly from: SurveyedRole;
  /** The login that gets the new password. */
  readonly to: string;
}

/** @throws PgcmError `refused` */
export function planRotation(name: string, roles: readonly SurveyedRole[]): RotationPlan {
  const pair = pairOf(name, roles);
  const { first, second } = pair;
  const [from, older] = liveLogins(pair);
  const other = secondLoginOf(first.name);
  if (first.isSystem || /^pgcm|^pgbouncer$/.test(first.name))
    throw refusal(`${first.name} is no role of an application. See "Change a password" in docs/security.md`);
  if (from === undefined) throw refusal(`${first.name} has no password with which it could log in`);
  if (older !== undefined)
    throw refusal(
      `${older.name} and ${from.name} both have a password, so the last rotation is not finished. Move the clients to ${from.name}, and run: ` +
        `pgcm database retire ${shellWord(older.name)}. If the newer password is lost, retire ${from.name} instead`,
    );
  if (from.isExpired)
    throw refusal(`${from.name} has expired, and so would the new login. First change its VALID UNTIL`);
  if (Buffer.byteLength(other) > LONGEST_NAME)
    throw refusal(`the name ${other} would be too long for a role`);
  if (second === undefined && roles.some((role) => role.name === other))
    throw refusal(`pgcm database has not made the role ${other}, and takes nothing over. Rename that role`);
  return { ...pair, from, to: from === first ? other : first.name };
}

/** @throws PgcmError `refused` unless the other login has a password */
export function planRetirement(
  name: string,
  roles: readonly SurveyedRole[],
): LoginPair & { readonly kept: string } {
  const pair = pairOf(name, roles);
  const kept = liveLogins(pair).find((role) => role.name !== name);
  if (kept !== undefined) return { ...pair, kept: kept.name };
  throw refusal(
    `${name} is the only login that its clients have. First run: pgcm database rotate ${shellWord(name)}`,
  );
}

type RoleSetting = SurveyedRole['settings'][number];

/**
 * PostgreSQL applies only the settings of the role that logs in. So the new login gets exactly those of the present one.
 * With `role`, the second login has the first one's privileges and attributes, and creates objects in its name.
 */
export function settingChanges({ first, second, from, to }: RotationPlan): {
  readonly set: readonly RoleSetting[];
  readonly reset: readonly RoleSetting[];
} {
  const isSecond = to !== first.name;
  const isAt = (one: RoleSetting) => (other: RoleSetting) =>
    one.database === other.database && one.name === other.name;
  const acting = { database: '', name: 'role', value: first.name };
  const copied = from.settings.filter(
    ({ name, value }) => name !== 'role' || (value !== first.name && value !== 'none'),
  );
  const wanted = isSecond && !copied.some(isAt(acting)) ? [acting, ...copied] : copied;
  const present = (isSecond ? second : first)?.settings ?? [];
  return {
    set: wanted.filter((one) => present.find(isAt(one))?.value !== one.value),
    reset: present.filter((one) => !wanted.some(isAt(one))),
  };
}
