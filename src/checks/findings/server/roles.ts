import type { Finding } from '../../../domain/checks/finding.js';
import type { Failure } from '../../../domain/checks/rehearsal.js';
import { ofRoles } from '../../../domain/problems/findings/roles.js';
import { rehearsed } from '../../../domain/problems/findings/rehearsal.js';
import { foreign } from '../../../domain/problems/problem.js';
import type { NodeFacts } from '../../node-facts.js';
import { checkupOf, primaryNode, valueOf, type Facts } from '../../observe.js';

export function md5Findings(node: NodeFacts): readonly Finding[] {
  const roles = checkupOf(node)?.server?.md5Roles ?? [];
  return roles.length === 0 ? [] : [ofRoles('roles-have-md5', node.name, { roles })];
}

const isOfRole = ({ part, cause }: Failure): boolean =>
  part === 'replication' && (cause === 'password' || cause === 'role');

/**
 * Each host has its own password file, and all share the role. So if the logins of all members fail alike, the role was
 * changed, and the advice for this finding must not point to the files.
 */
export function withChangedRole(found: Finding, facts: Facts): Finding {
  if (!rehearsed.is(found, 'replication-login-fails')) return found;
  const primary = primaryNode(facts);
  const role = checkupOf(primary)?.standbyUser;
  const tried = facts.nodes.flatMap(
    ({ inspection, rehearsal }) => (valueOf(inspection)?.postgres && valueOf(rehearsal)) ?? [],
  );
  const failures = tried.map((one) => one.failures.find(isOfRole));
  if (primary === undefined || role === undefined || tried.length < 2 || failures.includes(undefined))
    return found;
  if (!failures.some((one) => one?.cause === found.values.cause)) return found;
  return ofRoles('standby-role-changed', found.hosts, {
    role,
    primary: primary.name,
    error: foreign(failures[0]?.why ?? ''),
  });
}
