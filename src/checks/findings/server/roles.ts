import type { Finding } from '../../../domain/checks/finding.js';
import { ofRoles } from '../../../domain/problems/findings/roles.js';
import type { NodeFacts } from '../../node-facts.js';
import { checkupOf } from '../../observe.js';

export function md5Findings(node: NodeFacts): readonly Finding[] {
  const roles = checkupOf(node)?.server?.md5Roles ?? [];
  return roles.length === 0 ? [] : [ofRoles('roles-have-md5', node.name, { roles })];
}
