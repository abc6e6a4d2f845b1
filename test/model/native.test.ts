import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { decide, decisions, type DecisionName, type View } from '../../src/member/decide/decide.js';
import type { ArenaName } from './arenas.js';
import { arenas, runArena } from './arenas.js';
import { sizeOf, storyLines } from './story.js';

/**
 * `pgcm supervise` chooses its next action from a decision table. These tests remove one row at a time and run the
 * model checker (docs/developers/model.md). An `Absence` is the expected result of removing a row. It has one of two forms:
 *
 * - An object names the scenario to run (`arena`) and the problem that the checker must find (`leads`).
 * - A string explains why the model cannot detect that the row is missing.
 */
type Absence = { readonly arena: ArenaName; readonly leads: RegExp | 'stuck' } | string;

const outside = 'this row deals with administrators, disks or read queries, and the model has none of these';
const noTime =
  'this row only delays a promotion. A delay makes no difference in the model, which has no clock and tries competing promotions in every order';
const sameAction =
  'without this row, the last row of the table matches and takes the same action. Only the reported reason is less precise';
const ordered = 'safety and recovery need no order. orders.test.ts shows that no order harms them';
const streams =
  'in the model, an empty member needs no base backup: it gets all data by streaming from the primary';

const absences: Record<DecisionName, Absence> = {
  stopping: 'a shutdown is a single step in the model',
  'draining-primary': 'a shutdown is a single step in the model',
  'draining-standby': 'a shutdown is a single step in the model',
  'left-alone': outside,
  maintenance: outside,
  restarted: 'it only explains a wait. forgetting.ts covers that wait',
  stuck: 'this model has no damaged WAL',
  fetch: 'forgetting.ts covers it',
  'kept-commits': 'forgetting.ts covers a disk that loses WAL',
  uncompared: 'twins.ts covers promotions by hand',
  'ordered-discard': 'forgetting.ts covers a disk that loses WAL',
  'ordered-repair': ordered,
  'ordered-rebuild': ordered,
  'ordered-restart': ordered,
  'ordered-restart-alone': ordered,
  'resume-later': 'in-place.ts covers it',
  resume: 'in-place.ts covers it',
  halting: ordered,
  halted: ordered,
  upgrading: ordered,
  reserve: ordered,
  'upgrade-ended': ordered,
  'upgrade-unknown': ordered,
  'sort-order': sameAction,
  vanished: outside,
  foreign: outside,
  remains: 'in the model, the leftover processes of a killed PostgreSQL exit on their own',
  'cut-off': outside,
  frozen: 'in the model, a postmaster either works or is gone',
  stopped: { arena: 'native-diverged', leads: 'stuck' },
  'no-etcd': 'in the model, pgcm does nothing while etcd does not answer',
  'no-cluster': 'in the model, every member belongs to a cluster from the beginning',
  untrusted: { arena: 'native-restore', leads: /an acknowledged commit is missing on/ },
  primary: { arena: 'native-diverged', leads: /is the primary and works, but [AB] decides to stop/ },
  unconfirmed: { arena: 'native-strict', leads: 'stuck' },
  'no-data': streams,
  'no-source': streams,
  starting: sameAction,
  differs: { arena: 'native-strict', leads: 'stuck' },
  elsewhere: 'in the model, a standby finds the primary by itself',
  replaced: 'it only spares a rewind. In the model, a standby may receive WAL or not at any step',
  outdated: outside,
  claimed: noTime,
  backlog: noTime,
  requested: outside,
  'requested-away': 'handover.test.ts shows that no handover is clean without this row',
  'giving-up': 'serving.test.ts shows that a primary behind a firewall keeps its role without this row',
  reserved: noTime,
  lost: { arena: 'native-strict', leads: 'stuck' },
  incomplete: sameAction,
  standby: 'this catch-all row makes sure that there is always a decision',
};

describe('if one row of the decision table is missing, the model finds a problem', () => {
  for (const [name, absence] of Object.entries(absences)) {
    if (typeof absence === 'string') continue;
    test(`${name}: ${String(absence.leads)}`, () => {
      const table = decisions.filter((row) => row.name !== name);
      const run = runArena(arenas[absence.arena], [], table);
      console.log([`without the row ${name}: ${sizeOf(run)}`, ...storyLines(run)].join('\n'));
      const { finding } = run.exploration;
      if (absence.leads === 'stuck') assert.equal(finding.kind, 'stuck');
      else assert.match(finding.kind === 'broken' ? finding.why : finding.kind, absence.leads);
    });
  }
});

// The model has no state for a PostgreSQL that accepts no connections. This test extends its results to that state.
test('a member that is starting takes the same action as a standby, in every view', () => {
  const choices = {
    ...{ maintenance: [false, true], record: ['good', 'unreadable', 'missing', 'untrusted'] },
    ...{ primary: ['works', 'lost', 'unknown'], stream: ['fits', 'elsewhere', 'differs'] },
    ...{ isPromotable: [false, true], isClaimed: [false, true], isRequested: [false, true] },
  };
  const views = Object.entries(choices).reduce<object[]>(
    (all, [name, values]) => all.flatMap((view) => values.map((value) => ({ ...view, [name]: value }))),
    [{ isConfirmed: false, isCutOff: false, needsRestart: false }],
  ) as View[];
  for (const view of views) {
    const [starting, standby] = [
      decide({ ...view, local: 'starting' }),
      decide({ ...view, local: 'standby' }),
    ];
    assert.equal(starting.action, standby.action, JSON.stringify(view));
  }
});
