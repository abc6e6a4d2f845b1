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
 * find a problem. This table gives the scenario (`arena`) and the expected problem (`leads`) for each rule. The
 * comments say what happens without the rule.
 */
const absences: Record<Rule, Absence> = {
  // The write takes effect later, and entitles a standby for which commits no longer wait.
  '1': { arena: 'pair', leads: entitledWithout },
  // The compare-and-set misses a promotion in between, which has cleared the setting.
  '1-before': { arena: 'pair', leads: entitledWithout },
  // A frozen `supervise` wakes up and writes its outdated list of standbys.
  '2': { arena: 'pair', leads: entitledWithout },
  // A delayed agent clears the setting after a standby has become entitled.
  '2-agent': { arena: 'pair', leads: entitledWithout },
  // An old primary that still runs names itself as the primary again.
  '2-own': { arena: 'pair', leads: lostByPrimary },
  // The changed setting is not yet in effect for all backends, so the entitled standby lacks a commit.
  '3': { arena: 'pair', leads: entitledWithout },
  // A standby that is connected twice satisfies the barrier. With one synchronous standby, this also needs 3-slots
  // disabled.
  '3-count': { arena: 'swap', leads: entitledWithout, also: '3-slots' },
  // One standby counts as two, so commits do not wait for the second standby.
  '3-slots': { arena: 'two', leads: entitledWithout },
  // Walsenders with the old and the new list together acknowledge a commit that an entitled standby lacks.
  '3-copies': { arena: 'quartet', leads: entitledWithout },
  // The new standby confirms a commit that the entitled one lacks.
  '3-first': { arena: 'swap', leads: entitledWithout },
  // The backends have not noticed the list yet, and acknowledge a commit without the standby.
  '3-waits': { arena: 'pair', leads: entitledWithout },
  // A walsender has outlived its standby, which is entitled just before its rewind.
  '3-reply': { arena: 'numbers', leads: entitledWithout },
  // The walsender of a removed standby still uses an old list, and releases a commit that the new standby lacks.
  '3-only': { arena: 'swap', leads: entitledWithout },
  // The standby is entitled while it lacks older commits.
  '3-flush': { arena: 'pair', leads: entitledWithout },
  // A diverged standby seems to have caught up, and is entitled.
  '3-sent': { arena: 'diverged', leads: entitledWithout },
  // PostgreSQL no longer waits for the standby, but the record still entitles it.
  '4': { arena: 'pair', leads: entitledWithout },
  // A write in doubt entitles the removed standby.
  '4-always': { arena: 'pair', leads: entitledWithout },
  // A backend that has survived its postmaster shows no walsender. The standby is removed, and only the dead primary
  // stays entitled.
  '5': { arena: 'pair', leads: withdrawn },
  // A primary that is cut off from etcd acknowledges commits alone, and the standby is promoted without these
  // commits.
  '6': { arena: 'pair', leads: entitledWithout },
  // A new primary acknowledges commits before its promotion is confirmed. Then another member, which lacks these
  // commits, is confirmed as the primary instead.
  '7': { arena: 'pair', leads: lostByPrimary },
  // Of the members that answer, the one with the most WAL is promoted. But this member lacks acknowledged commits.
  '8': { arena: 'pair', leads: lostByPrimary },
  // An unconfirmed primary acknowledges commits. They are lost if another member is confirmed instead.
  '8-confirm': { arena: 'pair', leads: lostByPrimary },
  // PostgreSQL mistakes two histories for the same one, and a member that lacks a commit becomes entitled.
  '9': { arena: 'numbers', leads: entitledWithout },
  // The rewind destroys commits that no other member has.
  '9-rewind': { arena: 'pair', leads: lostByPrimary },
  // The unconfirmed primary keeps running, and acknowledges commits that the confirmed primary lacks.
  '9-step-down': { arena: 'pair', leads: lostByPrimary },
  // The old primary shuts down cleanly. Then its host is lost, before any standby has received the shutdown
  // checkpoint. Every promotion waits for this checkpoint, which can never arrive.
  '10': { arena: 'moves', leads: 'stuck' },
  // With `sync-mode=strict` and two members, the old primary never becomes a standby. Commits wait forever.
  '11': { arena: 'strict', leads: 'stuck' },
  // After a promotion that was never confirmed, the barrier stays. Commits wait forever.
  '11-timeline': { arena: 'strict', leads: 'stuck' },
  // A member stays entitled in the middle of a rewind, when its data is unusable.
  '15': { arena: 'pair', leads: entitledWithout },
  // An earlier write that entitles the member is in doubt. This write takes effect during the rewind.
  '15-always': { arena: 'pair', leads: entitledWithout },
  // etcd is restored from a backup. The old record entitles a member that lacks commits.
  '17': { arena: 'native-restore', leads: entitledWithout },
  // etcd is restored from a backup. A member that has never seen the newer record trusts the old one. So a member
  // that lacks commits is entitled.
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
