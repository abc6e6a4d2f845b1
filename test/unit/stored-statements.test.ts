import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { uncoded } from '../../src/domain/problems/problem.js';
import { describeTransaction } from '../../src/checks/findings/transactions.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { Statement } from '../../src/domain/checks/statements.js';
import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import {
  clusterSpec,
  journalEntry,
  operationRecord,
} from '../../src/adapters/etcd/stores/operations/operation-records.js';
import { reportOf } from '../fakes/history.js';
import { operationOf } from '../support/operations.js';
import { healthPage } from '../../src/adapters/telemetry/pages.js';
import { withoutStatements } from '../../src/util/text/postgres-texts.js';

const at = '2030-01-01T00:00:00Z';

const blocker = (query: string): string =>
  describeTransaction({
    ...{ pid: 7, user: 'app', database: 'shop', application: 'a: b', address: '::1', age: 61_500 },
    ...{ state: 'active', query: new Statement(query) },
  });

/** As a release has written it. */
const released =
  "pid 7 (user app, database shop) has had a transaction open for 7s, active: SELECT 'secret': wait";

describe('what is stored in etcd', () => {
  it('loses each statement, and keeps the text around it', () => {
    for (const query of ["SELECT 'secret'", '"secret": ";\n secret\\', `${released}"; secret`]) {
      const stored = withoutStatements(`${blocker(query)}; ${blocker(query)}: use --force`);
      assert.doesNotMatch(stored, /secret/);
      assert.match(stored, /^pid 7 .*hidden\); pid 7 .*hidden\): use --force$/);
      assert.equal(withoutStatements(stored), stored);
    }
    assert.doesNotMatch(withoutStatements(blocker('SELECT secret, more').slice(0, -4)), /secret/);
  });

  it("loses what PostgreSQL's errors quote", () => {
    for (const text of [
      'Failed process was running: SELECT secret',
      'invalid input syntax for type integer: "secret"',
      'Key (email)=(secret) is duplicated.',
      'Failing row contains (1, secret).',
      'Partition key of the failing row contains (a) = (secret).',
      'malformed array literal: "secret"',
      'Token "secret" is invalid.',
      'time zone "secret" not recognized',
      'CONTEXT:  COPY cards, line 1: "secret"',
      'CONTEXT:  COPY cards, line 1, column number: "secret"',
      'CONTEXT:  JSON data, line 1: {"a": secret',
      'CONTEXT:  SQL statement "SELECT secret"',
      'LOG:  duration: 1.0 ms  statement: SELECT secret',
      'LOG:  execute <unnamed>: SELECT secret',
      "DETAIL:  parameters: $1 = 'secret'",
    ])
      assert.doesNotMatch(withoutStatements(text), /secret/);
  });

  it('has no statement in any text of a record, although the output of the command has', () => {
    const text = blocker("SELECT 'secret'");
    const findings = [{ ...uncoded(text), weight: 'notice', kind: 'blocker', subject: 'pg01' }] as const;
    const report = reportOf('run', {
      message: text,
      findings,
      steps: [{ name: 'pause', ms: 1, error: text }],
    });
    const outcome = { result: 'stopped', message: text } as const;
    const request = {
      id: 'x',
      kind: 'restart',
      summary: '',
      by: '',
      requestedAt: at,
      at,
      members: [],
      flags: [],
    };
    const operation = {
      ...operationOf('restart', request),
      failure: text,
      steps: [text],
      outcome,
    };
    for (const stored of [
      switchoverReport.stored(report),
      operationRecord.stored(operation),
      journalEntry.stored({ id: 'x', at, kind: 'restart', by: '', text, elapsed: 1, outcome }),
    ]) {
      assert.match(stored, /pid 7/);
      assert.doesNotMatch(stored, /secret/);
    }
    assert.match(switchoverReport.serialise(report), /secret/);
  });

  it('is not the only place: health checks and serialised objects have no statement either', async () => {
    const page = healthPage(() => ({ ok: false, text: blocker("SELECT 'secret'") }));
    const { body } = await page(new URLSearchParams(), { headers: {} });
    assert.match(body, /^pid 7 .*hidden/);
    assert.doesNotMatch(JSON.stringify({ query: new Statement('secret') }), /secret/);
  });

  it('keeps a setting that only looks like a statement', () => {
    assert.match(
      clusterSpec.stored({ ...EMPTY_SPEC, settings: { log_line_prefix: 'QUERY: %m' } }),
      /QUERY: %m/,
    );
  });

  it('opens the report of a release, without its statement', () => {
    const value = Buffer.from(switchoverReport.serialise(reportOf('run', { message: released })));
    assert.match(
      switchoverReport.parse(value, 'key').message,
      /^pid 7 .* active: \(the statement is hidden\)$/,
    );
  });
});
