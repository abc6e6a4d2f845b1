import assert from 'node:assert/strict';
import { it } from 'node:test';
import { keepingStatistics, STATISTICS_SETTINGS } from '../../src/domain/operations/query-statistics.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';

const initial = { ...EMPTY_SPEC, settings: STATISTICS_SETTINGS };

it('a new list of libraries keeps pg_stat_statements, also when it is set again or for one member', () => {
  const list = keepingStatistics(initial, '', 'citus');
  assert.equal(list, 'citus,pg_stat_statements');
  const next = { ...initial, settings: { ...initial.settings, shared_preload_libraries: list } };
  assert.equal(keepingStatistics(next, 'pg02', 'citus'), list);
});

it('a list that names it, an empty list, and the list of an older cluster stay as typed', () => {
  for (const list of ['', 'pg_stat_statements, pg_cron', 'a,"$libdir/pg_stat_statements.so"'])
    assert.equal(keepingStatistics(initial, '', list), list);
  const older = { ...EMPTY_SPEC, settings: { shared_preload_libraries: 'pg_stat_statements' } };
  assert.equal(keepingStatistics(older, '', 'pg_cron'), 'pg_cron');
});
