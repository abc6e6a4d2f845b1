import type { Supply } from '../../../domain/checks/checkup.js';
import { asNotice, type Finding } from '../../../domain/checks/finding.js';
import { ofSupplies } from '../../../domain/problems/findings/supplies.js';
import { shellWord } from '../../../util/text/shell-word.js';
import { oldestTransaction } from '../../horizon.js';
import type { NodeFacts } from '../../node-facts.js';
import { checkupOf } from '../../observe.js';

/**
 * The shares in use that make a note and a problem. It is no problem while `plenty` are left. Autovacuum begins to free
 * the members of multixacts at a half, and may need hours.
 */
const LEVELS = {
  inodes: { note: 0.9, problem: 0.95, plenty: 50_000 },
  'open-files': { note: 0.8, problem: 0.9, plenty: Infinity },
  processes: { note: 0.8, problem: 0.9, plenty: Infinity },
  'multixact-members': { note: 0.6, problem: 0.75, plenty: Infinity },
} satisfies Record<Exclude<Supply['of'], 'unknown'>, object>;

export function supplyFindings(node: NodeFacts): readonly Finding[] {
  return (checkupOf(node)?.supplies ?? []).flatMap((supply) => {
    const { of, used, limit, place } = supply;
    if (of === 'unknown' || used < LEVELS[of].note * limit) return [];
    const values = { ...supply, folder: shellWord(place), cause: oldestTransaction(node) };
    const found = ofSupplies(`${of}-run-out`, node.name, values);
    return used >= LEVELS[of].problem * limit && limit - used < LEVELS[of].plenty ? found : asNotice(found);
  });
}
