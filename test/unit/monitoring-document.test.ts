import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { allMetrics, withMetricsTable } from '../../scripts/docs/metrics.js';
import { anchorOf } from '../../scripts/manual/links.js';
import { headingsIn, textOf } from '../support/manual.js';
import { withFindingWeights } from '../../scripts/docs/findings.js';
import { findingKinds, rowOf, type FindingKind } from '../../src/domain/checks/finding-kinds.js';
import { finding, notice } from '../support/made-up-findings.js';
import { judge } from '../../src/domain/checks/verdict.js';

const alerts = textOf('docs/reference/alerts.md');
const reference = textOf('docs/reference/metrics.md');

describe('the documentation of the metrics', () => {
  it('matches the metric definitions in the code', () => {
    assert.ok(
      reference === withMetricsTable(reference),
      'docs/reference/metrics.md is outdated: run `npm run build`, and then `node scripts/update-docs.mjs`',
    );
    assert.ok(allMetrics().length > 25);
  });

  it('mentions no unknown metric, and neither do the alert rules and the dashboard', () => {
    const known = new Set(allMetrics().map(({ metric }) => metric.name));
    const others = ['docs/monitoring.md', 'monitoring/alerts.yml', 'monitoring/dashboard.json'];
    const texts = [alerts, reference, ...others.map(textOf)];
    const named = texts.join().match(/\bpgcm_[a-z_]+/g) ?? [];
    assert.deepEqual(
      named.filter((name) => !known.has(name)),
      [],
    );
  });

  it('lists each alert, and each alert links to a section of the manual', () => {
    const rules = textOf('monitoring/alerts.yml').split('- alert: ').slice(1);
    assert.equal(alerts.match(/^\| \[`Pgcm/gm)?.length, rules.length);
    for (const rule of rules) {
      const [, name = '', page = '', anchor = ''] =
        /^(\w+)[^]*runbook_url: \S+\/docs\/(\S+)#(\S+)/.exec(rule) ?? assert.fail(rule);
      const sections = headingsIn(textOf(`docs/${page}`)).slice(1);
      assert.ok(sections.map(anchorOf).includes(anchor), anchor);
      assert.ok(alerts.includes(`[\`${name}\`](../${page}#${anchor})`), name);
    }
  });

  it('follows the Prometheus naming conventions', () => {
    for (const { metric } of allMetrics()) {
      const { name, type, help, labels } = metric;
      assert.match(name, /^pgcm_[a-z][a-z_]*[a-z]$/);
      assert.equal(
        name.endsWith('_total'),
        type === 'counter',
        `${name} must end with _total if and only if it is a counter`,
      );
      assert.match(help, /^\S.*\.$/, `the help text of ${name} must be a sentence with a full stop`);
      assert.doesNotMatch(name, /_(ms|mb|milliseconds)\b/);
      for (const label of labels) assert.match(label, /^[a-z]+$/);
    }
  });

  it('cannot be updated if the markers around the generated table are missing', () => {
    assert.throws(() => withMetricsTable('# x'), /metrics:start/);
  });
});

describe('the table of findings', () => {
  it('matches docs/reference/findings.md', () => {
    const page = textOf('docs/reference/findings.md');
    assert.ok(page === withFindingWeights(page), 'run `node scripts/update-docs.mjs`');
    for (const kind of Object.keys(findingKinds))
      assert.equal(page.split(`\n| \`${kind}\` |`).length, 2, kind);
  });

  it('gives each problem an alert, or the reason for none', () => {
    for (const kind of Object.keys(findingKinds) as FindingKind[]) {
      const [full, harmless] = judge([finding(kind, '', ''), notice(kind, '', '')]).findings;
      if (full?.level === 'note') continue;
      assert.ok(full?.severity !== 'none' || typeof rowOf(kind).alert === 'object', kind);
      assert.equal(harmless?.severity, 'none');
    }
  });

  it('has only known causes, and none that explains itself', () => {
    const check = (kind: string, way: readonly string[]): void => {
      assert.ok(kind in findingKinds && !way.includes(kind), [...way, kind].join());
      for (const cause of rowOf(kind).follows ?? []) check(cause, [...way, kind]);
    };
    for (const kind of Object.keys(findingKinds)) check(kind, []);
  });

  it('takes the kind of a newer release for a problem', () => {
    assert.deepEqual(judge([finding('constructor' as FindingKind, '', 'new')]).wrong, ['new']);
  });
});
