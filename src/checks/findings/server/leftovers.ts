import type { Finding } from '../../../domain/checks/finding.js';
import { ofLeftovers } from '../../../domain/problems/findings/leftovers.js';
import type { NodeFacts } from '../../node-facts.js';
import { checkupOf } from '../../observe.js';

export const leftoverFindings = (node: NodeFacts): readonly Finding[] =>
  (checkupOf(node)?.leftovers ?? []).flatMap(({ kind, ...rest }) =>
    kind === 'unknown' ? [] : ofLeftovers('work-left-behind', node.name, { kind, ...rest }),
  );
