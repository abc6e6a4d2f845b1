import { isDeepStrictEqual } from 'node:util';
import type { AccessRule, RemoteLogin } from '../../domain/checks/checkup.js';
import { mayAdmit } from '../../util/rules/evaluate.js';
import { addressOf, checkupOf, primaryNode, proxiesOf, type Facts } from '../observe.js';
import type { Finding } from '../../domain/checks/finding.js';
import { configuration } from '../../domain/problems/findings/settings.js';
import { ofProxy } from '../../domain/problems/findings/phrases.js';
import { ofRules } from '../../domain/problems/findings/rules.js';
import { foreign } from '../../domain/problems/problem.js';

/** Compares pg_hba.conf of each standby with that of the primary, and with the logins that the primary has now. */
export function accessFindings(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  const { accessRules: wanted = [], logins = [] } = checkupOf(primary)?.server ?? {};
  if (primary === undefined || wanted.length === 0) return [];
  return facts.nodes.flatMap((node): readonly Finding[] => {
    const rules = checkupOf(node)?.server?.accessRules ?? [];
    if (rules.length === 0 || isDeepStrictEqual(rules, wanted)) return [];
    const needed = loginsAfterMove(logins, addressOf(facts, primary.name), addressOf(facts, node.name));
    // A rule that admits the old primary as a standby need not exist on the old primary itself.
    const refused = needed.filter(
      (login) => refuses(rules, login) && (login.database === '' || !refuses(wanted, login)),
    );
    return refused.length === 0
      ? [
          configuration('hba-file-differs', node.name, {
            primary: primary.name,
            ...firstDifference(rules, wanted),
          }),
        ]
      : [configuration('hba-would-refuse', node.name, { primary: primary.name, logins: refused })];
  });
}

/** The first rule in which two lists differ. A list that has ended has none. */
function firstDifference(
  rules: readonly AccessRule[],
  wanted: readonly AccessRule[],
): Readonly<Record<'own' | 'wanted', AccessRule | undefined>> {
  const found = rules.findIndex((rule, at) => !isDeepStrictEqual(rule, wanted[at]));
  const at = found < 0 ? rules.length : found;
  return { own: rules[at], wanted: wanted[at] };
}

/** The logins that the member at `next` would get if it replaced the primary at `old`. */
function loginsAfterMove(
  logins: readonly RemoteLogin[],
  old: string | undefined,
  next: string | undefined,
): readonly RemoteLogin[] {
  // A role that only the primary's own host uses is probably a local agent, which would not follow the primary.
  const isUsedElsewhere = ({ user }: RemoteLogin): boolean =>
    logins.some((one) => one.user === user && one.address !== old);
  return logins.filter(isUsedElsewhere).flatMap((login) => {
    if (login.database !== '' || login.address !== next) return [login];
    return old === undefined ? [] : [{ ...login, address: old }];
  });
}

/** Whether these rules are certain to refuse the login. */
function refuses(rules: readonly AccessRule[], login: RemoteLogin): boolean {
  return !mayAdmit(rules, login, ({ method }) => method !== 'reject');
}

/** The hosts whose PgBouncers may admit a client that PostgreSQL refuses by now. */
export function outdatedRuleFindings(facts: Facts): readonly Finding[] {
  return proxiesOf(facts).flatMap(({ id, host, clientCopy }) =>
    clientCopy?.error === undefined
      ? []
      : ofProxy(ofRules('rules-not-copied', id, { host, error: foreign(clientCopy.error) })),
  );
}
