import assert from 'node:assert/strict';
import { it } from 'node:test';
import { PgBackRestError } from '../../src/adapters/pgbackrest/errors.js';
import { reasonIn, UNDECRYPTABLE } from '../../src/adapters/pgbackrest/reasons.js';
import { showOutcome } from '../../src/cli/operations/watch.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { ended, until } from '../../src/domain/problems/operations/outcomes.js';
import { ofRestore } from '../../src/domain/problems/operations/restore.js';
import { ofRestart } from '../../src/domain/problems/operations/restart.js';
import { ofUpgrade } from '../../src/domain/problems/operations/upgrade.js';
import { foreign, uncoded, type Problem } from '../../src/domain/problems/problem.js';
import { SimulatedCluster } from '../fakes/operated-cluster.js';
import { finding } from '../support/made-up-findings.js';
import { operationOf } from '../support/operations.js';

const why = uncoded('WHY');
const stored = { revision: 1, pending: [], absent: [], occupied: [], inMaintenance: [], reserve: [] };
const errors = [{ ...why, hosts: ['a', 'b'] }, { ...uncoded('OTHER'), hosts: ['c'] }]; // oxfmt-ignore
const restored = { isUndo: false, isRefresh: false, keeper: 'a', hasBackups: false };
const losses = [finding('unlogged-tables', 'a', 'LOSS')];
const plan = { turns: [], losses, leftOut: [], lowers: false, hosts: [] };
const alone = { hasSuccessor: false, isStrict: false, hasReplica: false };

// oxfmt-ignore
const rows: readonly (readonly [Problem, RegExp])[] = [
  [ended('orders-failed', [], { errors }), /^a, b: WHY\. c: OTHER$/],
  [ended('change-stored', [], stored), /^revision 1 is in effect$/],
  [ended('change-stored', [], { ...stored, pending: ['port'], absent: ['c'] }), /is stored\. c gets it when .*\. A restart is needed for port\. Run: pgcm restart --pending$/],
  [ended('change-stored', ['a', 'b'], { ...stored, inMaintenance: ['c'] }), /^revision 1 is stored\. c is in maintenance, and gets it after: pgcm maintenance off c$/],
  [ended('stored-without-restart', [], { revision: 1, why, cause: '' }), /^revision 1 is stored, but no member was restarted: WHY$/],
  [ended('waited-in-vain', [], { until: until('until-answer', 'c'), awaited: '' }), /in vain until there is an answer from c\./],
  [ended('move-would-be-refused', [], { why }), /WHY.*pgcm failover --force$/],
  [ended('last-strict-standby', 'b'), /^all commits would wait for b.*--force$/],
  [ended('operation-unknown', [], { hasBegun: true, part: why }), /^a newer pgcm .* does not know WHY\. Upgrade all members$/],
  [ended('standby-stop-effect', 'b', alone), /no failover is possible\. Read-only clients get errors/],
  [ended('standby-stop-effect', 'b', { ...alone, isStrict: true, hasReplica: true }), /^Commits wait .* confirm them$/],
  [ended('next-primary-barred', 'a', { why }), /^a would have to become the primary after a start, but WHY$/],
  [ended('needed-member-absent', 'b'), /on b is down.*--force$/],
  [ended('primary-not-moved', 'a', { why }), /^the primary is still a: WHY$/],
  [until('until-job-ends', [], { job: why, id: '' }), /has ended: WHY$/],
  [ofRestore('restore-complete', [], { ...restored, absent: [] }), /^all members have the restored data/],
  [ofRestore('restore-complete', [], { ...restored, absent: ['c'] }), /^all members except c have the restored data/],
  [ofRestore('discard-planned', [], { absent: ['c'] }), /would delete .* on all members except c$/],
  [ofRestore('old-data-discarded', 'c', restored), /is deleted, except on c\. Look there/],
  [ofRestore('old-data-discarded', 'c', { ...restored, hasBackups: true }), /on c\. .* pgcm restore --discard$/],
  [ofRestore('old-data-discarded', [], restored), /is deleted$/],
  [ofRestore('restore-cancelled-before-swap', []), /^the cluster keeps its present data$/],
  [ofRestore('restore-cancelled-in-swap', 'a', restored), /^a may have replaced .* the restored data, and pgcm restore --undo/],
  [ofRestore('restore-cancelled-after-swap', [], restored), /so clients now use the restored data\. a keeps .* pgcm restore --undo/],
  [ofRestore('restore-cancelled-after-swap', [], { ...restored, isUndo: true }), /now use the data from before the restore\. .* --undo/],
  [ofRestore('restore-cancelled-in-discard', [], { ...restored, isRefresh: true }), /use the new data, .* deleted already$/],
  [ofRestore('restore-cancelled-in-discard', [], restored), /use the present data, .* deleted already$/],
  [ofUpgrade('upgrade-finished', ['a', 'b'], { version: 17, leftOut: [] }), /^all members run PostgreSQL 17$/],
  [ofUpgrade('upgrade-finished', ['a', 'b'], { version: 17, leftOut: ['c'] }), /runs on a, b\. Left out.*: c\./],
  [ofRestart('restart-would-break', 'b', { found: [{ name: 'b', error: foreign('WHY') }] }), /^b would not work after a restart: WHY/],
  [ofRestart('restarted-unfit', 'c', { why }), /^c runs again, but could not be promoted: WHY.* pgcm restart c$/],
  [ofRestart('restart-would-shut-out', 'c', { why, primary: 'a', isCurable: true }), /run: pgcm restart\./],
  [ofRestart('restart-would-shut-out', 'c', { why, primary: 'a', isCurable: false }), /WHY\. See: pgcm status.*pgcm restart --force/],
  [ofRestart('restart-planned', 'a', { ...plan, turns: [{ name: 'a', how: 'in-place' }] }), /restart a in place, because LOSS/],
  [ofRestart('restart-planned', [], { ...plan, hosts: [{ name: 'a', old: ['pgbouncer'] } as never] }), /restart pgbouncer on a\. .* must reconnect once/],
  [ofRestart('restart-led-to-promotion', 'a', { losses, why, promoted: 'b' }), /b was promoted\. .*: LOSS/],
  [until('until-primary', []), /^the cluster has a primary$/],
];

for (const [problem, expected] of rows)
  it(`${problem.code}: ${expected.source}`, () => assert.match(problem.text, expected));

it('an operation advises the --force of a switchover only if that would help', () => {
  const messageFor = (...weights: Finding['weight'][]): string => {
    const findings = weights.map((weight) => ({ ...why, weight, kind: 'unfit', subject: 'b' }));
    const failures = Array.from({ length: 3 }, () => ({ ending: 'refused', failure: 'REFUSED', findings }));
    return Object.assign(new SimulatedCluster(), { failures }).run({ kind: 'switchover' }).message;
  };
  assert.match(messageFor('overridable', 'notice'), /still a: b: WHY; .*run: pgcm failover --force$/);
  assert.match(messageFor('overridable', 'forbids'), /still a: REFUSED$/);
});

it('an error of pgBackRest has a form that is the same on all members', () => {
  const error = new PgBackRestError('a', 'read', '404');
  assert.deepEqual(
    [error.withoutMember.message, error.isUndecryptable],
    ['pgBackRest could not read: 404', false],
  );
  for (const output of ['cipher header invalid', UNDECRYPTABLE])
    assert.ok(new PgBackRestError('a', 'read', reasonIn(output)).isUndecryptable);
});

it('prints each step of a dry run on a line of its own', () => {
  const request = { kind: 'restart', flags: ['dry-run'] };
  const operation = operationOf('restart', { ...request, outcome: new SimulatedCluster().run(request) });
  let printed = '';
  showOutcome(operation, false, { isTerminal: false, write: (text: string) => void (printed += text) });
  assert.match(
    printed,
    /^Dry run: pgcm would restart c.*\nThen it would restart b.*\nThen it would move .*\n$/,
  );
});
