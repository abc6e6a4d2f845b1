import { isDeepStrictEqual } from 'node:util';
import type { AccessRule, RemoteLogin } from '../../domain/checks/checkup.js';
import { matches } from '../../util/access-rules.js';
import { addressOf, checkupOf, primaryNode, type Facts } from '../observe.js';
import { finding, type Finding } from '../../domain/checks/finding.js';

const MOST_LOGINS = 3;

/** Compares pg_hba.conf of each standby with that of the primary, and with the logins that the primary has now. */
export function accessFindings(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  const { accessRules: wanted = [], logins = [] } = (primary && checkupOf(primary)?.server) ?? {};
  if (primary === undefined || wanted.length === 0) return [];
  return facts.nodes.flatMap((node): readonly Finding[] => {
    const rules = checkupOf(node)?.server?.accessRules ?? [];
    if (rules.length === 0 || isDeepStrictEqual(rules, wanted)) return [];
    const needed = loginsAfterMove(logins, addressOf(facts, primary.name), addressOf(facts, node.name));
    // A rule that admits the old primary as a standby need not exist on the old primary itself.
    const refused = needed.filter(
      (login) => refuses(rules, login) && (login.database === '' || !refuses(wanted, login)),
    );
    const wayOut = `compare the file with that of ${primary.name}, then run there: SELECT pg_reload_conf()`;
    if (refused.length === 0) {
      const text = `pg_hba.conf differs from that of the primary ${primary.name}`;
      return [finding('hba-differs', node.name, text, `unless this is intended, ${wayOut}`)];
    }
    const more = refused.length > MOST_LOGINS ? `, and ${refused.length - MOST_LOGINS} more` : '';
    const text = `as the primary, this member would refuse these logins because of its pg_hba.conf: ${refused.slice(0, MOST_LOGINS).map(describe).join(', ')}${more}`;
    return [finding('hba-refuses', node.name, text, wayOut)];
  });
}

function describe({ user, database, address }: RemoteLogin): string {
  return `${user} from ${address} ${database === '' ? 'for replication' : `to the database ${database}`}`;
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
  for (const rule of rules) {
    const match = matches(rule, login);
    if (match === false) continue;
    if (rule.method !== 'reject') return false;
    if (match === true) return true;
  }
  return true;
}
