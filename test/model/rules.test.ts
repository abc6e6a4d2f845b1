import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { ArenaName } from './arenas.js';
import { arenas, runArena } from './arenas.js';
import type { Rule } from './rules.js';
import { rules } from './rules.js';
import { sizeOf, storyLines } from './story.js';

interface Absence {
  readonly arena: ArenaName;
  /** The problem that the model must find. */
  readonly leads: RegExp | 'stuck';
  /** A second rule to leave out. The problem appears only if both rules are missing. */
  readonly also?: Rule;
}

const entitledWithout = /an acknowledged commit is missing on [A-D], which may be promoted/;
const lostByPrimary = /an acknowledged commit is missing on the confirmed primary [A-D]/;
const withdrawn = /{.*} was streaming from [A-D] when [A-D] died, but has lost the right to be promoted/;

/**
 * For each rule of the failover protocol (rules.ts), the test runs one scenario without that rule. The model must then
 * find a problem. This table gives the scenario (`arena`) and the expected problem (`leads`) for each rule.
 */
const absences: Record<Rule, Absence> = {
  '1': { arena: 'pair', leads: entitledWithout },
  '1-before': { arena: 'pair', leads: entitledWithout },
  '2': { arena: 'pair', leads: entitledWithout },
  '2-agent': { arena: 'pair', leads: entitledWithout },
  '2-own': { arena: 'pair', leads: lostByPrimary },
  '3': { arena: 'pair', leads: entitledWithout },
  '3-count': { arena: 'swap', leads: entitledWithout, also: '3-slots' },
  '3-slots': { arena: 'two', leads: entitledWithout },
  '3-copies': { arena: 'quartet', leads: entitledWithout },
  '3-flush': { arena: 'pair', leads: entitledWithout },
  '3-sent': { arena: 'diverged', leads: entitledWithout },
  '4': { arena: 'pair', leads: entitledWithout },
  '4-always': { arena: 'pair', leads: entitledWithout },
  '5': { arena: 'pair', leads: withdrawn },
  '6': { arena: 'pair', leads: entitledWithout },
  '7': { arena: 'pair', leads: lostByPrimary },
  '8': { arena: 'pair', leads: lostByPrimary },
  '8-confirm': { arena: 'pair', leads: lostByPrimary },
  '9': { arena: 'numbers', leads: entitledWithout },
  '9-rewind': { arena: 'pair', leads: lostByPrimary },
  '9-step-down': { arena: 'pair', leads: lostByPrimary },
  '10': { arena: 'moves', leads: 'stuck' },
  '11': { arena: 'strict', leads: 'stuck' },
  '11-timeline': { arena: 'strict', leads: 'stuck' },
  '15': { arena: 'pair', leads: entitledWithout },
  '15-always': { arena: 'pair', leads: entitledWithout },
  '17': { arena: 'native-restore', leads: entitledWithout },
  '17-ask': { arena: 'native-restore', leads: entitledWithout },
};

describe('if one of these rules is missing, the model finds a problem', () => {
  for (const [rule, { arena, leads, also }] of Object.entries(absences) as [Rule, Absence][]) {
    test(`${rule}: ${rules[rule]}`, () => {
      const without = also === undefined ? [rule] : [rule, also];
      const run = runArena(arenas[arena], without);
      console.log(
        [`without ${without.join(' and ')}: arena ${arena}, ${sizeOf(run)}`, ...storyLines(run)].join('\n'),
      );
      const { finding } = run.exploration;
      if (leads === 'stuck') {
        assert.equal(finding.kind, 'stuck');
        return;
      }
      assert.equal(finding.kind, 'broken');
      assert.match(finding.why, leads);
    });
  }
});
