import { expiryProblems } from '../../src/checks/certificate-ends.js';
import { statusFindings } from '../../src/checks/findings/all.js';
import { diskFindings } from '../../src/checks/findings/disks.js';
import type { Facts } from '../../src/checks/observe.js';
import { alertKinds } from '../../src/cli/explain/catalogue.js';
import type { Checkup, Slot } from '../../src/domain/checks/checkup.js';
import type { FindingKind } from '../../src/domain/checks/finding-kinds.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { judge } from '../../src/domain/checks/verdict.js';
import type { Metric } from '../../src/domain/metrics.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import type { HostCertificate } from '../../src/domain/operations/upkeep.js';
import { connectionMetrics } from '../../src/member/metrics/connection-metrics.js';
import { findingMetrics, healthSamples } from '../../src/member/metrics/finding-metrics.js';
import { checkupMetrics } from '../../src/member/observe/checkup-watch.js';
import { verdictOn } from '../support/made-up-findings.js';
import { checkupWith, MEGABYTE, memberReport, slotWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';

/** States of a cluster, each as Prometheus and as `pgcm status` see it. The test's clock begins at 1970. */

/** The findings with which `pgcm status` explains each alert, or why there are none. */
export const alertFindings: Readonly<Record<string, readonly FindingKind[] | string>> = {
  ...alertKinds,
  PgcmFailover: 'it reports an event',
  PgcmPauseEndless: 'it reports an event',
  PgcmSwitchoverFailed: 'it reports an event',
  PgcmSourceSilent: 'it is about the view of one daemon',
  PgcmFinding: 'it is made of the findings',
  PgcmDown: 'it is about the view of Prometheus',
};

interface State {
  readonly name: string;
  /** The metrics of the checkups come from pgcm's own code. */
  readonly checkups?: Readonly<Record<string, Checkup>>;
  readonly series?: Readonly<Record<string, number>>;
  readonly change?: (facts: Facts) => Facts;
  readonly findings?: readonly Finding[];
  /** The finding comes early, and the alert waits for worse. The reverse must never happen. */
  readonly isMild?: true;
}

const GIGABYTE = 1_024 * MEGABYTE;
const DAY = 86_400;

const onPrimary = (name: string, ...parts: Parameters<typeof checkupWith>): State => ({
  name,
  checkups: { pg01: checkupWith(...parts) },
});
const mild = (state: State): State => ({ ...state, isMild: true });

const disk = (free: number, size: number): State =>
  onPrimary(`${free} of ${size} bytes free`, {}, { disks: [{ holds: 'data', path: '/data', free, size }] });

const slot = (name: string, parts: Partial<Slot>): State =>
  onPrimary(`the slot ${name} ${JSON.stringify(parts)}`, { slots: [slotWith(name, parts)] });

const archive = (seconds: number): State =>
  onPrimary(`a file that has waited for ${seconds} s`, {
    archive: { files: 1, age: seconds * 1_000, error: undefined },
  });

const lag = (bytes: number): State => ({
  name: `${bytes} bytes that a standby has not received`,
  series: { 'pg03 pgcm_replica_lag_bytes': bytes },
  change: (facts) =>
    withInspection(facts, 'pg01', ({ postgres, ...found }) => ({
      ...found,
      postgres: postgres && {
        ...postgres,
        senders: postgres.senders.map((one) => (one.name === 'pg03' ? { ...one, lag: bytes } : one)),
      },
    })),
});

const write = (usual: number): State => ({
  name: `writes of ${usual} ms`,
  series: { 'pg01 pgcm_disk_write_seconds path=/srv': usual / 1_000 },
  findings: diskFindings(
    memberReport('pg01', { disks: [{ path: '/srv', holds: ['wal'], usual, peak: usual }] }),
  ),
});

const certificate = (metric: string, kind: HostCertificate['kind'], days: number): State => ({
  name: `${days} days for the certificate ${kind}`,
  series: { [`pg01 ${metric} kind=${kind}`]: days * DAY },
  findings: expiryProblems([{ kind, host: 'pg01', expires: new Date(days * DAY * 1_000).toISOString() }], 0),
});

const wait = (seconds: number): State => ({
  name: `a wait of ${seconds} s`,
  series: { 'app01 pgcm_pool_longest_wait_seconds': seconds },
  change: (facts) => {
    if (facts.proxies.kind !== 'answer') return facts;
    const queue = { endpoint: 'pooled', user: 'app', database: 'app', clientsWaiting: 1, servers: 1 };
    const slowQueues = [{ ...queue, longestWait: seconds * 1_000 }];
    const proxies = facts.proxies.value.proxies.map((one) => ({ ...one, slowQueues }));
    return { ...facts, proxies: { kind: 'answer', value: { ...facts.proxies.value, proxies } } };
  },
});

const otherMode = { pg01: checkupWith({}, { options: [{ name: 'sync-mode', value: 'strict' }] }) };

const states: Readonly<Record<string, readonly State[]>> = {
  PgcmCommitsBlocked: [onPrimary('no trouble'), onPrimary('waiting commits', { commitsWait: 'no standby' })],
  PgcmFailoverEndangered: [
    lag(0.99e9),
    lag(1.01e9),
    { name: 'a paused replay', checkups: { pg02: checkupWith({ replayPaused: true }) } },
  ],
  PgcmDiskFull: [
    ...[20, 1_000].flatMap((size) =>
      [0.099, 0.101].map((share) => disk(share * size * GIGABYTE, size * GIGABYTE)),
    ),
    ...[63, 65].map((free) => disk(free * MEGABYTE, 200 * MEGABYTE)),
  ],
  PgcmDiskBad: [write(90), mild(write(490)), write(510)],
  PgcmArchiveBehind: [archive(14), mild(archive(290)), archive(310)],
  PgcmSlotBehind: [
    slot('feed', { retained: 2e10, oversized: true }),
    // max_wal_size is larger, or pgcm advances the slot by itself.
    slot('feed', { retained: 2e10 }),
    slot('pg02', { retained: 2e10, oversized: true }),
    ...[0.99e7, 1.01e7].map((xminAge) => slot('feed', { active: true, xminAge })),
    mild(slot('feed', { xminAge: 200_000 })),
  ],
  PgcmWraparound: [0.99e9, 1e9, 2.1e9].flatMap((age) =>
    (['transaction', 'multixact'] as const).map((of) =>
      onPrimary(`a ${of} age of ${age}`, { idAges: [{ of, database: 'shop', age, stopAge: 2.1e9 }] }),
    ),
  ),
  PgcmSettingsDiffer: [
    onPrimary('another setting', { settings: [{ name: 'work_mem', value: '8MB' }] }),
    onPrimary('a pending restart', { pendingRestart: [{ name: 'port', overridden: false }] }),
    { name: 'another option', checkups: otherMode },
    {
      name: 'another option, which pgcm config overrides',
      checkups: otherMode,
      change: (facts) => ({
        ...facts,
        coordination: { kind: 'answer', value: { reports: [], spec: { ...EMPTY_SPEC, syncMode: 'strict' } } },
      }),
    },
  ],
  PgcmCertificateExpires: [31, 15, 13].map((days) => ({
    ...certificate('pgcm_certificate_expiry_timestamp_seconds', 'host', days),
    ...(days === 15 && { isMild: true }),
  })),
  PgcmClusterCertificateExpires: [
    ...[29, 31].map((days) => certificate('pgcm_cluster_certificate_expiry_timestamp_seconds', 'host', days)),
    ...[59, 61].map((days) => certificate('pgcm_ca_expiry_timestamp_seconds', 'ca', days)),
  ],
  PgcmConnectionsScarce: [89, 90].map((used) =>
    onPrimary(`${used} of 100 connections`, { connections: { used, total: 103, reserved: 3 } }),
  ),
  PgcmClientsWait: [wait(9.9), wait(10)],
};

function seriesOf(instance: string, metrics: readonly Metric[]): Readonly<Record<string, number>> {
  return Object.fromEntries(
    metrics.flatMap(({ name, read }) =>
      read().map(({ labels = {}, value }) => [
        [instance, name, ...Object.entries(labels).map((label) => label.join('='))].join(' '),
        value,
      ]),
    ),
  );
}

export interface SeenState {
  readonly name: string;
  readonly series: Readonly<Record<string, number>>;
  /** Whether `pgcm status` has one of the alert's findings. */
  readonly isFound: boolean;
  readonly isMild: boolean;
}

export async function statesOf(alert: string): Promise<readonly SeenState[]> {
  const members = ['pg01', 'pg02', 'pg03'];
  const reports = members.map((name) => memberReport(name));
  const healthy: Facts = {
    ...(await healthyFacts()).facts,
    coordination: { kind: 'answer', value: { reports } },
  };
  return (states[alert] ?? []).map((state) => {
    let [facts, series] = [healthy, state.series ?? {}];
    for (const member of members) {
      const checkup = state.checkups?.[member] ?? checkupWith();
      const source = { checkups: { checked: { checkup } } };
      facts = withInspection(facts, member, (found) => ({ ...found, checkup }));
      series = { ...series, ...seriesOf(member, [...checkupMetrics(source), ...connectionMetrics(source)]) };
    }
    const { findings } = judge([
      ...statusFindings(state.change?.(facts) ?? facts),
      ...(state.findings ?? []),
    ]);
    return {
      name: state.name,
      series: {
        ...series,
        ...seriesOf(
          'pg01',
          findingMetrics(() => healthSamples(findings, verdictOn([], { findings }))),
        ),
      },
      isFound: findings.some(({ kind }) => alertFindings[alert]?.includes(kind)),
      isMild: state.isMild === true,
    };
  });
}
