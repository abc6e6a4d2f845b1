import type { ClusterStatus } from '../../checks/status.js';
import type { JournalEntry } from '../../domain/operations/operation.js';
import type { HistoryListing } from '../../domain/stores.js';
import type { SwitchoverPlan } from '../../domain/cluster/switchover.js';
import { timeRanges } from '../../adapters/etcd/stores/operations/backup-records.js';
import {
  exitStatus,
  finding,
  switchoverReport,
} from '../../adapters/etcd/stores/switchover/history-store.js';
import {
  choice,
  count,
  date,
  duration,
  flag,
  JsonRecord,
  list,
  object,
  revision,
  sparse,
  text,
} from '../../adapters/etcd/stores/json-record.js';
import { lockHolder } from '../../adapters/etcd/stores/switchover/lock-key.js';
import { journalEntry } from '../../adapters/etcd/stores/operations/operation-records.js';
import { pauseRequest } from '../../adapters/etcd/stores/switchover/pause-requests.js';
import { proxyState, seenProxy } from '../../adapters/etcd/stores/cluster/proxy-registry.js';
import { certificateEnd } from '../../adapters/etcd/stores/hosts/host-reports.js';
import { problemData } from '../../adapters/etcd/stores/problem-fields.js';
import { LEVELS } from '../../domain/checks/finding-kinds.js';
import { plainValues, type Problem } from '../../domain/problems/problem.js';

const coded = {
  code: problemData.shape.code,
  hosts: list(text(256, ''), 10_000, 'The hosts, members or proxies concerned. Empty for the whole cluster.'),
  values: problemData.shape.values,
};
const worded = { ...coded, text: text(2_000, 'The same in words.') };
const level = choice(
  LEVELS,
  '`busy`: planned work explains what is amiss. `unknown`: a check got no answer.',
);
const answer = object({ level, ...worded });
const places = (what: string): ReturnType<typeof list<ReturnType<typeof count>>> =>
  list(count(''), 2_000, `The indexes in "findings" of ${what}.`);

export const briefVerdict = {
  level,
  cause: object(worded)
    .optional()
    .meta({ description: 'The worst cause, or the running work. Missing if all is well.' }),
};

export const shownProblem = <P extends Problem>(
  problem: P,
): Omit<P, 'values'> & { readonly values: ReturnType<typeof plainValues> } => ({
  ...problem,
  values: plainValues(problem.values),
});

const member = sparse(
  {
    name: text(256, 'The name of the member in the cluster manager.'),
    address: text(64, 'The address at which clients reach this member. Empty if not known.'),
    api: text(256, 'host:port of the failover API of this member. Empty if not known.'),
    role: choice(
      ['primary', 'standby', 'stopped', 'unknown'],
      'The role of this member according to the cluster manager.',
    ),
    sync_state: choice(
      ['sync', 'quorum', 'potential', 'async', 'unknown'],
      'Whether commits wait for this standby. The value comes from the primary, or from the cluster manager if the primary does not answer.',
    ),
    online: flag('Whether the cluster manager reaches this member. Missing if not known.').optional(),
    streaming: flag('Whether this standby receives WAL. Missing for a primary, or if not known.').optional(),
    lag_bytes: count(
      'How much WAL this standby has not flushed yet. Missing for a primary, or if not known.',
    ).optional(),
    replay_lag_bytes: count(
      'How much WAL this standby has not replayed yet. Missing for a primary, or if not known.',
    ).optional(),
    replay_delay_ms: duration('How old that WAL is. Missing in the same cases.').optional(),
    timeline: count('The timeline that PostgreSQL on this member reports. Missing if not known.').optional(),
  },
  'online',
  'streaming',
  'lag',
  'timeline',
);

const obstacle = object({
  kind: text(
    64,
    'The kind of obstacle, such as "maintenance". docs/reference/findings.md lists all kinds. Scripts can rely on these values.',
  ),
  text: text(2_000, 'A description of the obstacle, in the terminology of the cluster manager.'),
  way_out: text(2_000, 'Which command to run, or what to wait for.'),
});

/** The output of `pgcm status --json`. */
export const clusterStatus = new JsonRecord(
  'status',
  16_000_000,
  object({
    taken_at: date(
      'The time at which the command read this status, according to the clock of the machine that ran the command.',
    ),
    well: flag('True if the lists "wrong" and "unknown" are both empty. The exit status is then 0.'),
    verdict: object({
      ...briefVerdict,
      headline: object(worded).meta({ description: 'The first line.' }),
      writes: answer.meta({ description: 'Whether clients can write.' }),
      data: answer.meta({ description: 'Whether data is at risk.' }),
      failover: answer.meta({ description: 'Whether a failover would work.' }),
      causes: list(
        object({ findings: places('this cause'), consequences: places('its consequences') }),
        2_000,
        'The causes, the worst first, and the notes last.',
      ),
    }).meta({ description: 'What the web page, the notifications and the metrics show too.' }),
    wrong: list(text(2_000, ''), 1_000, 'What is wrong.'),
    unknown: list(text(2_000, ''), 1_000, 'What could not be found out, and why.'),
    notes: list(text(2_000, ''), 100, 'Information for the administrator. Notes are not problems.'),
    findings: list(
      object({
        kind: text(64, 'One of the kinds in docs/reference/findings.md.'),
        ...coded,
        level: choice(['problem', 'unknown', 'note'], 'Which of the three lists has this finding.'),
        severity: choice(['critical', 'warning', 'none'], 'The severity of its alert.'),
        subject: text(256, 'The hosts or proxies concerned. Empty for the whole cluster.'),
        text: text(2_000, 'What was found.'),
        way_out: text(2_000, 'What to do. May be empty.'),
      }),
      2_000,
      'The entries of "wrong", "unknown" and "notes", for programs.',
    ),
    limits: list(
      text(2_000, ''),
      500,
      "The commands that a member's disks or host rule out. Missing if not known.",
    ).optional(),
    route: object({
      address: text(64, 'The address of the server to which clients are sent.'),
      revision: revision('The revision of the route in etcd.'),
      since: date('The time at which this server became the primary. Missing if not known.').optional(),
    })
      .optional()
      .meta({
        description: 'The published address of the primary. Missing if etcd has none, or if not known.',
      }),
    members: list(member, 100, 'The members of the cluster.'),
    proxies: list(proxyState.schema, 10_000, 'The registered proxies. Missing if not known.').optional(),
    vanished: list(
      seenProxy.schema,
      10_000,
      'Proxies that were registered earlier, but are not registered now.',
    ),
    lock: object({
      revision: revision('The create revision of the lock key in etcd.'),
      holder: lockHolder.schema.optional().meta({
        description: 'Who holds the lock. Missing if the holder is unknown, as with pgsql-cluster-manager.',
      }),
    })
      .optional()
      .meta({ description: 'The failover lock. Missing if nobody holds it, or if not known.' }),
    request: pauseRequest.schema.optional().meta({
      description:
        'The request to the proxies to pause their clients. Missing if there is none, or if not known.',
    }),
    moves: list(
      text(128, ''),
      100,
      'The requests to move the primary that are still stored in the cluster manager. Each entry is the id of the switchover that made the request. Missing if not known.',
    ).optional(),
    entitled: list(
      text(256, ''),
      100,
      'The members that may be promoted. Missing if not known, or if pgcm does not run PostgreSQL.',
    ).optional(),
    doing: list(
      sparse({
        member: text(256, 'The name of the member.'),
        text: text(1_000, 'What pgcm is doing or waiting for.'),
        step: text(
          200,
          'The step of a base backup, rewind or replay, with its progress. Otherwise missing.',
        ).optional(),
      }),
      100,
      'The current activity of pgcm on each member. Only native clusters report this.',
    ),
    backups: object({
      location: text(2_000, 'The directory, or a URL such as s3://BUCKET/PATH.'),
      count: count('The number of backups in the repository.'),
      restorable_from: date('The earliest time that can be restored. Missing without a backup.').optional(),
      ranges: timeRanges,
      primary_time: date(
        "The time on the primary's clock. Missing unless this host's is behind it.",
      ).optional(),
      backed_up_at: date('The end of the last backup. Missing if there is none.').optional(),
      archived_at: date('When the primary last archived WAL. Missing if not known.').optional(),
      verified_at: date('The end of the last verified restore. Missing if there is none.').optional(),
      jobs: list(text(1_000, ''), 100, 'The backups, verifications and restores that are running.'),
    })
      .optional()
      .meta({ description: 'Missing unless pgcm makes backups.' }),
    obstacles: list(
      obstacle,
      100,
      'Everything in the cluster manager that would prevent or affect a failover now.',
    ),
    certificates: list(
      object({
        host: text(
          256,
          'The name of the node. If the host is not a known node, the address of its failover API.',
        ),
        expires: date('The time at which the certificate of the failover API expires.'),
      }),
      100,
      'The certificate expiry date of each host whose failover API uses TLS.',
    ),
    all_certificates: list(
      object({ host: text(256, 'The name of the host. Empty for the CA.'), ...certificateEnd }),
      10_000,
      'Every certificate in use, the earliest end first.',
    ),
    history: list(
      switchoverReport.schema,
      5,
      'The last switchovers, the newest first. Missing if not known.',
    ).optional(),
  }),
);

export function statusJson(status: ClusterStatus): string {
  const { lock, request, verdict } = status;
  const indexes = (some: readonly { readonly index: number }[]): readonly number[] =>
    some.map(({ index }) => index);
  return clusterStatus.serialise({
    ...status,
    proxies: status.proxies,
    entitled: status.entitled,
    well: verdict.level === 'well',
    findings: status.findings.map(shownProblem),
    verdict: {
      level: verdict.level,
      cause: verdict.cause && shownProblem(verdict.cause),
      headline: shownProblem(verdict.headline),
      writes: shownProblem(verdict.writes),
      data: shownProblem(verdict.data),
      failover: shownProblem(verdict.failover),
      causes: verdict.causes.map((cause) => ({
        findings: indexes(cause.all),
        consequences: indexes(cause.consequences.flatMap(({ all }) => all)),
      })),
    },
    lock: typeof lock === 'object' ? lock : undefined,
    request: typeof request === 'object' ? request : undefined,
  });
}

/** The output of `pgcm history --json`. */
export const history = new JsonRecord(
  'history',
  200_000_000,
  object({
    reports: list(switchoverReport.schema, 100, 'The reports, the newest first.'),
    problems: list(text(2_000, ''), 100, 'One message for each report in etcd that could not be read.'),
    events: list(
      journalEntry.schema,
      1_000,
      'The failovers, repairs and operations, the newest first. Missing if there are none.',
    ).optional(),
  }),
);

export function historyJson(listing: HistoryListing, events: readonly JournalEntry[] = []): string {
  return history.serialise({ ...listing, events: events.length === 0 ? undefined : events });
}

/** The output of `pgcm failover --dry-run --json`. */
export const switchoverPlan = new JsonRecord(
  'switchover plan',
  1_400_000,
  object({
    status: exitStatus('The exit status: 3 if the failover would be refused, otherwise 0.'),
    from: text(256, 'The primary. Missing if not known.').optional(),
    to: text(256, 'The member that would be promoted. Missing if there is none.').optional(),
    steps: list(
      object({
        name: text(64, 'The name of the step, as in the log.'),
        text: text(4_000, 'What the step would do.'),
      }),
      100,
      'The steps, in order. Empty if the failover would be refused.',
    ),
    refusals: list(finding, 500, 'The findings that would make pgcm refuse the failover.'),
    findings: list(finding, 500, 'All other findings.'),
    expected_pause: object({
      median_ms: duration('The median pause of the last switchovers.'),
      longest_ms: duration('The longest pause of the last switchovers.'),
      count: count('The number of switchovers from which these times were calculated.'),
    })
      .optional()
      .meta({
        description:
          'How long clients would wait. Missing if no report in the history shows how long clients waited.',
      }),
  }),
);

export function planJson(plan: SwitchoverPlan): string {
  return switchoverPlan.serialise({ ...plan, expectedPause: plan.expected });
}
