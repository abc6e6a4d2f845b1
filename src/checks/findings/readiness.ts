import { whyOutdated } from '../../domain/checks/checkup.js';
import { switchoverTarget } from '../../domain/cluster/cluster.js';
import type { PostgresInspection } from '../../domain/checks/inspection.js';
import { adviceForKept } from '../../domain/replication/lost-wal.js';
import { checkupOf, isNative, primaryNode, reportOf, topologyOf, valueOf, type Facts } from '../observe.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';
import { accessCauses, cureOf } from '../../domain/checks/server-access.js';

/** Checks that the primary accepts commits. */
export function commitFindings(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  const postgres = primary && valueOf(primary.inspection)?.postgres;
  if (primary === undefined || postgres === undefined) return [];
  if (postgres.inRecovery) {
    const text = 'this member should be the primary, but its PostgreSQL runs as a standby';
    return [finding('read-only', primary.name, text, 'see the log of pgcm supervise on this member')];
  }
  const server = checkupOf(primary)?.server;
  const findings: Finding[] = [];
  if (server?.readOnly === true) {
    const text = 'the primary refuses writes, because default_transaction_read_only is on';
    findings.push(finding('read-only', primary.name, text, howToAllowWrites(facts)));
  }
  const why = server?.commitsWait ?? whySilent(postgres);
  if (why !== undefined) {
    const wayOut = 'start or repair a standby; see "When commits wait" in docs/troubleshooting.md';
    findings.push(finding('commits-wait', primary.name, `commits wait: ${why}`, wayOut));
  }
  return findings;
}

/** Says why pgcm cannot log in to a PostgreSQL that runs. */
export function loginFindings(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap(({ name, inspection }) => {
    const { withoutRole = '', accessCause } = valueOf(inspection)?.postgres ?? {};
    if (accessCause === undefined) return [];
    const row = Object.entries(accessCauses).find(([cause]) => cause === accessCause)?.[1];
    return [finding('logins-fail', name, withoutRole, cureOf(withoutRole, name) ?? row?.wayOut ?? '')];
  });
}

/** Shows each member that keeps its data, because the primary has started without some of its commits. */
export function missingCommitFindings(facts: Facts): readonly Finding[] {
  const { members = [], reports = [] } = valueOf(facts.coordination) ?? {};
  const absent = members.filter(({ name }) => reportOf(facts, name) === undefined);
  return [...reports, ...absent].flatMap(({ name, keptCommits }) => {
    if (keptCommits === undefined) return [];
    const text = `${keptCommits}. They may have been acknowledged before ${name} joined, or before a member that lacked them took over`;
    const start = reportOf(facts, name) === undefined ? `start ${name}, and do not remove it. ` : '';
    return [finding('missing-commits', name, text, start + adviceForKept(name))];
  });
}

/** A member that streams again with its old data has no problem of its own. */
export function stoppedCopyFindings(facts: Facts): readonly Finding[] {
  return (valueOf(facts.coordination)?.reports ?? []).flatMap(({ name, streams, stoppedCopy }) =>
    stoppedCopy === undefined
      ? []
      : (streams ? notice : finding)(
          'copy-stopped',
          name,
          stoppedCopy,
          'see "A copy fails" in docs/disks.md',
        ),
  );
}

/** ALTER SYSTEM would override `pgcm config` on one member, and leave the others read-only. */
export function howToAllowWrites({ coordination }: Facts): string {
  const name = 'default_transaction_read_only';
  return valueOf(coordination)?.spec?.settings[name] === undefined
    ? `run there: ALTER SYSTEM SET ${name} = off, and then: SELECT pg_reload_conf(). If ALTER ROLE ALL has set it, run on the primary: BEGIN READ WRITE; ALTER ROLE ALL RESET ${name}; COMMIT`
    : `run: pgcm config unset ${name}`;
}

function whySilent({ senders }: PostgresInspection): string | undefined {
  const quorum = senders.filter(({ syncState }) => syncState === 'quorum');
  const needed = quorum.every(({ stale }) => stale !== undefined) ? quorum : [];
  const silent = [...senders.filter(({ syncState }) => syncState === 'sync'), ...needed].find(
    ({ stale }) => stale !== undefined,
  );
  return silent && `they need ${silent.name}, but ${silent.stale ?? ''}`;
}

/** Checks that there is a standby that the cluster manager would promote. */
export function successorFindings(facts: Facts): readonly Finding[] {
  const topology = topologyOf(facts);
  if (topology?.quorum !== true || topology.primary.kind !== 'one') return [];
  if (switchoverTarget(topology) !== undefined || mayReplaceSilentPrimary(facts)) return [];
  if (topology.members.length === 1) {
    const text = 'the primary is the only member, so no standby could take over';
    return [
      finding(
        'no-sync-standby',
        '',
        text,
        isNative(facts)
          ? 'add a database host. If pgcm init created this cluster, run: pgcm token'
          : 'add a standby',
      ),
    ];
  }
  const wayOut = 'to see what each standby lacks, run: pgcm failover --dry-run';
  return [
    finding('no-sync-standby', '', 'no standby may be promoted, so a failover would not work now', wayOut),
  ];
}

/** A frozen primary ends every stream, so no standby looks synchronous. The entitled ones can be promoted all the same. */
function mayReplaceSilentPrimary(facts: Facts): boolean {
  const [primary, reading] = [primaryNode(facts), valueOf(facts.entitlement)];
  if (primary === undefined || reading?.kind !== 'record') return false;
  if (valueOf(primary.inspection)?.postgres !== undefined) return false;
  return (topologyOf(facts)?.members ?? []).some(
    ({ name, online, role }) => online && role === 'standby' && reading.record.entitled.has(name),
  );
}

/** Shows PostgreSQL's own error for each member on which it has died or does not start. */
export function postgresErrorFindings(facts: Facts): readonly Finding[] {
  return (valueOf(facts.coordination)?.reports ?? []).flatMap(({ name, problem }) => {
    if (problem === undefined) return [];
    const node = facts.nodes.find((one) => one.name === name);
    const runs = node !== undefined && valueOf(node.inspection)?.postgres !== undefined;
    return runs
      ? [
          notice(
            'postgres-error',
            name,
            `PostgreSQL runs again after this error: ${problem}`,
            "see PostgreSQL's log",
          ),
        ]
      : [
          finding(
            'postgres-error',
            name,
            `PostgreSQL has died or does not start: ${problem}`,
            'remove the cause; pgcm keeps trying to start PostgreSQL',
          ),
        ];
  });
}

/** The members decide about a failover from each other's reports in etcd, so these must be true. */
export function outdatedFindings(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap(({ name, inspection }) => {
    const [report, found] = [reportOf(facts, name), valueOf(inspection)];
    const why = report && found?.postgres && whyOutdated(report, found.postgres);
    if (why === undefined) return [];
    const wayOut = 'check that etcd accepts writes, and run there: journalctl --unit pgcm-supervise';
    return [
      finding('outdated-report', name, `the report of this member in etcd is outdated: ${why.text}`, wayOut),
    ];
  });
}

/** While etcd refuses writes, pgcm can neither promote a standby nor publish a new primary. */
export function alarmFindings({ alarms }: Facts): readonly Finding[] {
  return (valueOf(alarms) ?? []).map((alarm) => {
    const isFull = alarm === 'NOSPACE';
    const text = `etcd has raised the alarm ${alarm}${isFull ? ': it is out of space' : ''}, and refuses writes. So a failover would not work`;
    const where = isFull ? 'a database host' : 'each host of etcd';
    return finding(
      'etcd-alarm',
      '',
      text,
      `run on ${where}: pgcm repair-etcd. With your own etcd, see "etcd is full" in docs/troubleshooting.md`,
    );
  });
}
