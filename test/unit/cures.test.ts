import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { commandsIn, cures, type Advised, type Fault } from '../support/advice.js';
import { allFindings, curedFindings, curedIn } from '../support/cure-census.js';
import { NO_COMMAND, ONLY_SHOWS, untestedCures } from '../support/untested-cures.js';
import { useVirtualTime } from '../support/virtual-time.js';

const all = await allFindings();
const cured = curedFindings();
const listed = Object.values(untestedCures).flat();

const SHOWS =
  /^(journalctl|systemctl status|timedatectl|SELECT (?!pg_)|TABLE |crm_simulate|cibadmin --query|pgcm (status|version|operations|token|notify test|backup list))|--(dry-run|help)$/;

describe('the table of findings without a tested cure', () => {
  it('has each finding that no test cures', (t) => {
    assert.ok(all.size > 300);
    assert.deepEqual(
      [...all.keys()].filter((code) => !cured.has(code) && !listed.includes(code)),
      [],
      'write a test with `cures` of test/support/advice.ts, or give the reason in test/support/untested-cures.ts',
    );
    const [none, shows] = [NO_COMMAND, ONLY_SHOWS].map((reason) => untestedCures[reason]?.length ?? 0);
    t.diagnostic(
      `of ${all.size} findings, ${cured.size} have a tested cure, ${none} no command, and ${shows} one that only shows`,
    );
  });

  it('has no finding twice, none that a test cures, and none that is gone', () => {
    const codes = [...cured, ...listed];
    assert.deepEqual(
      codes.filter((code, at) => codes.indexOf(code) !== at || !all.has(code)),
      [],
    );
  });

  it('denies no command that the advice has', () => {
    const commands = (reason: string): readonly string[] =>
      (untestedCures[reason] ?? []).flatMap((code) => (all.get(code) ?? []).map((one) => `${code}: ${one}`));
    assert.deepEqual(commands(NO_COMMAND), []);
    assert.deepEqual(
      commands(ONLY_SHOWS).filter((one) => !SHOWS.test(one.replace(/^\S+ /, ''))),
      [],
    );
  });

  it('counts only a test that runs, and follows the advice', () => {
    const source = `import { cures } from '../support/advice.js';
      describe('a suite', () => {
        it('counts', cures('one', cause));
        it('counts twice', cures(['two', 'three'], cause));
        it('counts too', async () => { const { way_out: next } = await shown('four'); shell(next); await gone('four'); });
        // it('is a comment', cures('comment', cause));
        it.skip('is skipped', cures('skipped', cause));
        it('is skipped too', { skip: true }, cures('option', cause));
        if (never) it('may not run', cures('branch', cause));
        it('drops the body', () => void cures('dropped', cause));
        it('retypes', async () => { const { way_out: next } = await shown('retyped'); shell('cure'); await gone('retyped'); });
        cures('unused', cause);
      });`;
    assert.deepEqual(curedIn(source), ['one', 'two', 'three', 'four']);
  });
});

describe('a test of a cure', () => {
  useVirtualTime({ limit: 600_000 });
  const found: Advised = { code: 'a', hosts: [], text: '', wayOut: 'run: pgcm cleanup', isProblem: true };

  function follow(before: readonly Advised[], after: readonly Advised[], ran: string[] = []): Promise<void> {
    const site: Fault['site'] = {
      look: () => Promise.resolve(ran.length === 0 ? before : after),
      run: ({ command }) => Promise.resolve(void ran.push(command)),
    };
    return cures('a', () => Promise.resolve({ site }))();
  }

  it('runs the printed command', async () => {
    const ran: string[] = [];
    await follow([found], [], ran);
    assert.deepEqual(ran, ['pgcm cleanup']);
  });

  it('fails if the finding never comes, has no command, stays, or gives way to another problem', async () => {
    await assert.rejects(follow([], []), /pgcm finds a/);
    await assert.rejects(follow([{ ...found, wayOut: 'wait' }], []), /no command/);
    await assert.rejects(follow([found], [{ ...found, isProblem: false }]), /a has gone/);
    await assert.rejects(follow([found], [{ ...found, code: 'b' }]), /a has gone/);
  });

  it('takes each command whole, with its place', () => {
    const words = `run in the database shop on pg02: ROLLBACK PREPARED 'a. b', and then: SELECT f(1), g(2). Then run there: pgcm rebuild pg03 (if needed); or run pgcm status on a database host`;
    assert.deepEqual(
      commandsIn(words).map(({ command, isSql, place, database }) => [command, isSql, place, database]),
      [
        [`ROLLBACK PREPARED 'a. b'`, true, 'pg02', 'shop'],
        ['SELECT f(1), g(2)', true, 'pg02', undefined],
        ['pgcm rebuild pg03', false, 'there', undefined],
        ['pgcm status', false, 'there', undefined],
      ],
    );
  });
});
