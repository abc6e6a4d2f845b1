import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { describe, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';
import { temporaryFile } from '../support/config.js';
import { textOf } from '../support/manual.js';
import { judge, type HealthVerdict } from '../../src/domain/checks/verdict.js';
import { alertFindings, statesOf } from './alert-states.js';
import { finding, verdictOn } from '../support/made-up-findings.js';
import { healthSamples } from '../../src/member/metrics/finding-metrics.js';

export const needsPackages = 'test/contract/monitoring.txt';

/** The key is `INSTANCE METRIC LABEL=VALUE...`. The value is a constant, or promtool's notation for one value a minute. */
type Series = Readonly<Record<string, number | string>>;

const MINUTES = 70;

/** The value changes this many minutes before the alerts are looked at. */
const changes = (from: number, to: number, ago: number): string =>
  `${from}x${MINUTES - ago - 1} ${to}x${ago}`;

const healthy: Series = {
  ...{ 'pg01 pgcm_check_ok check=primary': 1, 'pg02 pgcm_check_ok check=primary': 0 },
  ...{ 'pg01 pgcm_check_ok check=sync': 0, 'pg02 pgcm_check_ok check=sync': 1 },
  ...{ 'pg01 pgcm_postgres_in_recovery': 0, 'pg02 pgcm_postgres_in_recovery': 1 },
  ...{ 'pg01 pgcm_route_revision': 5, 'app01 pgcm_route_applied_revision': 5 },
  ...{ 'pg01 pgcm_settings_checksum of=postgres': 7, 'pg02 pgcm_settings_checksum of=postgres': 7 },
  ...{ 'pg01 pgcm_disk_free_bytes disk=wal': 50e9, 'pg01 pgcm_disk_size_bytes disk=wal': 100e9 },
  ...{ 'pg01 pgcm_switchovers_total outcome=done': 0, 'pg01 pgcm_settings_checksum of=pgcm': 8 },
  ...{ 'pg01 up': 1, 'pg02 pgcm_postgres_up': 1, 'pg02 pgcm_replica_lag_bytes': 1e6 },
  ...{ 'pg01 pgcm_source_age_seconds source=etcd': 3, 'pg01 pgcm_slot_retained_bytes slot=pg02': 1e8 },
  'pg01 pgcm_certificate_expiry_timestamp_seconds option=api': 90 * 86_400,
};

const moved = {
  'pg01 pgcm_route_revision': changes(5, 9, 5),
  'app01 pgcm_route_applied_revision': changes(5, 9, 5),
};

const seriesOf = ({ findings }: HealthVerdict): Series =>
  Object.fromEntries(
    healthSamples(findings, verdictOn([], { findings })).findings.map(({ labels = {}, value }) => [
      ['pg01 pgcm_findings', ...Object.entries(labels).map((label) => label.join('='))].join(' '),
      value,
    ]),
  );

/** Without a severity, so that PgcmFinding stays silent. */
const noted = (kind: string): Series => ({ [`pg01 pgcm_findings kind=${kind} level=note severity=none`]: 1 });

/** What differs from a healthy cluster, and the only alert that may then fire. */
const cases: readonly (readonly [alert: string | undefined, Series])[] = [
  [undefined, {}],
  [undefined, { ...moved, 'pg01 pgcm_switchovers_total outcome=done': changes(0, 1, 4) }],
  [undefined, { 'pg02 pgcm_postgres_up': changes(1, 0, 2) }],
  [undefined, { 'pg02 pgcm_postgres_read_only': 1 }],
  ['PgcmNoPrimary', { 'pg01 pgcm_check_ok check=primary': 0 }],
  ['PgcmTwoPrimaries', { 'pg02 pgcm_check_ok check=primary': 1 }],
  ['PgcmNoSyncStandby', { 'pg02 pgcm_check_ok check=sync': 0 }],
  ['PgcmNoSyncStandby', { 'pg02 pgcm_check_ok check=sync': 0, 'pg01 pgcm_cluster_well': 0 }],
  // A busy standby exceeds max-replica-lag, but is only a moment behind.
  [undefined, { 'pg02 pgcm_check_ok check=sync': 0, 'pg01 pgcm_cluster_well': 1 }],
  ['PgcmMemberDown', { 'pg02 pgcm_postgres_up': 0 }],
  ['PgcmMemberDown', { 'pg02 pgcm_replica_receiving': 0 }],
  ['PgcmFailover', moved],
  ['PgcmFailover', { ...moved, 'pg01 pgcm_switchovers_total outcome=rolled-back': changes(0, 1, 8) }],
  ['PgcmProxyAstray', { 'app01 pgcm_route_applied_revision': 4 }],
  ['PgcmProxyAstray', { 'app01 pgcm_route_state state=failing': 1 }],
  ['PgcmConstraintLeft', { 'pg01 pgcm_move_constraints': 1 }],
  ['PgcmHoldOver', { 'app01 pgcm_hold_over': 1 }],
  ['PgcmPauseEndless', { 'app01 pgcm_pause_remaining_seconds': '+Inf '.repeat(MINUTES + 1).trim() }],
  ['PgcmPauseEndless', { 'app01 pgcm_pauses_expired_total reason=request': changes(0, 1, 2) }],
  ['PgcmSwitchoverFailed', { 'pg01 pgcm_switchovers_total outcome=cleanup-left': changes(0, 1, 2) }],
  ['PgcmSourceSilent', { 'pg01 pgcm_source_age_seconds source=etcd': 90 }],
  ['PgcmCommitsBlocked', { 'pg01 pgcm_commits_waiting': 1 }],
  ['PgcmCommitsBlocked', { 'pg01 pgcm_postgres_read_only': 1 }],
  ...['etcd_alarms', 'config_errors', 'report_outdated', 'member_unfit', 'replica_replay_paused'].map(
    (name) => ['PgcmFailoverEndangered', { [`pg02 pgcm_${name}`]: 1 }] as const,
  ),
  ...['etcd_members_down', 'member_rehearsal_failures', 'proxy_rehearsal_failures'].map(
    (name) => ['PgcmFailoverEndangered', { [`pg02 pgcm_${name}`]: 1 }] as const,
  ),
  ['PgcmFailoverEndangered', { 'pg02 pgcm_replica_lag_bytes': 2e9 }],
  ['PgcmDiskFull', { 'pg01 pgcm_disk_free_bytes disk=wal': 9e9 }],
  ['PgcmDiskBad', { 'pg02 pgcm_disk_faulty path=/srv': 1 }],
  ['PgcmDiskBad', { 'pg02 pgcm_disk_write_seconds path=/srv': 0.8 }],
  ['PgcmArchiveBehind', { 'pg01 pgcm_archive_failing queue=spool': 1 }],
  ['PgcmArchiveBehind', { 'pg01 pgcm_archive_oldest_waiting_seconds queue=spool': 400 }],
  ['PgcmBackupProblem', { 'pg02 pgcm_backup_problems': 1 }],
  ['PgcmSlotBehind', { 'pg01 pgcm_slot_retained_bytes slot=pg02': 2e10, ...noted('slot') }],
  ['PgcmSlotBehind', { 'pg01 pgcm_slot_xmin_age slot=pg02': 2e7, ...noted('slot') }],
  ['PgcmWraparound', { 'pg01 pgcm_id_age of=multixact': 1.1e9 }],
  ['PgcmSettingsDiffer', { 'pg02 pgcm_settings_checksum of=postgres': 6, ...noted('settings-differ') }],
  ['PgcmSettingsDiffer', { 'pg02 pgcm_settings_pending_restart': 1, ...noted('pending-restart') }],
  ['PgcmCertificateExpires', { 'pg01 pgcm_certificate_expiry_timestamp_seconds option=api': 10 * 86_400 }],
  ['PgcmClusterCertificateExpires', { 'pg01 pgcm_ca_expiry_timestamp_seconds option=api': 40 * 86_400 }],
  [
    'PgcmClusterCertificateExpires',
    { 'pg01 pgcm_cluster_certificate_expiry_timestamp_seconds kind=host host=witness': 20 * 86_400 },
  ],
  ['PgcmRestartPending', { 'pg01 pgcm_hosts_with_old_code': 1 }],
  ['PgcmProgramMixed', { 'pg01 pgcm_program_mixed': 1 }],
  ['PgcmSortOrderDiffers', { 'pg01 pgcm_sort_order_problems': 1 }],
  [undefined, { 'pg01 pgcm_connections_used': 80, 'pg01 pgcm_connections_limit': 97 }],
  ['PgcmConnectionsScarce', { 'pg01 pgcm_connections_used': 90, 'pg01 pgcm_connections_limit': 97 }],
  ['PgcmClientsWait', { 'pg01 pgcm_pool_longest_wait_seconds': 12 }],
  ['PgcmFinding', seriesOf(judge([finding('maintenance', '', '')]))],
  ['PgcmFinding', seriesOf(judge([finding('no-quorum', '', '')]))],
  [undefined, seriesOf(judge([finding('member-down', 'pg02', '')], () => true))],
  ['PgcmDown', { 'pg01 up': 0 }],
];

function inputOf(job: string, all: Series): readonly object[] {
  return Object.entries(all).map(([key, value]) => {
    const [instance = '', metric = '', ...more] = key.split(' ');
    const labels = [`job=${job}`, `instance=${instance}`, ...more].map(
      (label) => `${label.replace('=', '="')}"`,
    );
    return {
      series: `${metric}{${labels.join()}}`,
      values: typeof value === 'number' ? `${value}x${MINUTES}` : value,
    };
  });
}

function promtool(...args: readonly string[]): void {
  const { status, stdout, stderr } = spawnSync('promtool', args, { encoding: 'utf8', timeout: 900_000 });
  assert.equal(status, 0, stdout + stderr);
}

describe('the alert rules', () => {
  const rules = packageFile('monitoring/alerts.yml');

  const names = [...textOf('monitoring/alerts.yml').matchAll(/alert: (\w+)/g)].map(([, name]) => name);

  it('are valid', () => promtool('check', 'rules', rules));

  it('all have a case in this test', () => {
    assert.deepEqual([...new Set(cases.flatMap(([alert]) => alert ?? []))], names);
  });

  it('fire for their trouble, and not for a healthy cluster beside it', () => {
    const other = { 'pg01 pgcm_route_revision': 80, 'app01 pgcm_route_applied_revision': 80 };
    const tests = cases.map(([alert, trouble]) => ({
      name: `${alert ?? 'no alert'} for ${JSON.stringify(trouble)}`,
      interval: '1m',
      input_series: [
        ...inputOf('pgcm', { ...healthy, ...trouble }),
        ...inputOf('pgcm-b', { ...healthy, ...other }),
      ],
      promql_expr_test: [
        {
          expr: 'group by (alertname, job) (ALERTS{alertstate="firing"})',
          eval_time: `${MINUTES}m`,
          exp_samples:
            alert === undefined ? [] : [{ labels: `{alertname="${alert}", job="pgcm"}`, value: 1 }],
        },
      ],
    }));
    // JSON is valid YAML.
    promtool('test', 'rules', temporaryFile(JSON.stringify({ rule_files: [rules], tests })));
  });

  it('all have their findings, and states on both sides of each limit', async () => {
    assert.deepEqual(Object.keys(alertFindings).toSorted(), names.toSorted());
    for (const rule of textOf('monitoring/alerts.yml').split('- alert: ').slice(1)) {
      const [, name = '', expression = ''] = /^(\w+)\s+expr:(.*?)\n {8}\w/s.exec(rule) ?? assert.fail(rule);
      const hasLimit = /[<>]=? (?![01](\s|$))\d/.test(expression);
      if (!hasLimit || typeof alertFindings[name] === 'string') continue;
      const sides = new Set((await statesOf(name)).map(({ isFound }) => isFound));
      assert.equal(sides.size, 2, name);
    }
  });

  it('fire in the same states in which pgcm status has their findings', async () => {
    const tests = [];
    for (const alert of Object.keys(alertFindings))
      for (const { name, series, isFound, isMild } of await statesOf(alert))
        tests.push({
          name: `${alert} for ${name}, where the finding is ${isFound ? 'there' : 'missing'}`,
          interval: '1m',
          input_series: inputOf('pgcm', series),
          promql_expr_test: [
            {
              expr: `group(ALERTS{alertname="${alert}", alertstate="firing"})`,
              eval_time: `${MINUTES}m`,
              exp_samples: isFound && !isMild ? [{ labels: '{}', value: 1 }] : [],
            },
          ],
        });
    promtool('test', 'rules', temporaryFile(JSON.stringify({ rule_files: [rules], tests })));
  });
});
