import assert from 'node:assert/strict';
import { it } from 'node:test';
import { memberFinding } from '../../src/domain/problems/members/findings.js';
import { badDisk, failedLogins, reported } from '../../src/domain/problems/members/reports.js';
import { foreign, uncoded } from '../../src/domain/problems/problem.js';

const error = foreign('an error');
const why = uncoded('a reason');

it('the reasons in a report have the words that 0.6.0 looks for, and say why the primary stays', () => {
  const disk = { path: '/wal', holds: ['wal'], usual: 0, peak: 0, fault: 'hangs' } as const;
  const kept = { count: 3, first: 'a', last: 'b', doubt: undefined };
  for (const [problem, text] of [
    [failedLogins({ cause: 'faulty', detail: 'x' }), /^PostgreSQL cannot begin a session: x$/],
    [failedLogins({ cause: 'lost-memory' }), /^PostgreSQL cannot begin a session$/],
    [failedLogins({ cause: 'damaged' }), /^PostgreSQL cannot begin a session$/],
    [
      failedLogins({ cause: 'exhausted' }),
      /^PostgreSQL lacks the processes, memory or files for a new session$/,
    ],
    [badDisk(disk, 'not-taken'), /wal.* hangs\. It stays the primary, because no standby has been promoted$/],
    [reported('primary-closed', [], { witness: 'pg02', refusal: why }), /\(pg02: a reason\)$/],
    [reported('copy-failed-twice', 'pg02', { error, isNative: true }), /twice.*an error.*pgcm rebuild pg02$/],
    [reported('copy-failed-twice', 'pg02', { error, isNative: false }), /systemctl restart pgcm-supervise$/],
    [reported('commits-kept', 'pg02', kept), /^pg02 has 3 commits/],
    [
      reported('commits-kept', 'pg02', { ...kept, count: 0, doubt: error }),
      /^pg02 may have commits.*an error$/,
    ],
  ] as const)
    assert.match(problem.text, text);
});

it('only known signs point to a restart or a rebuild', () => {
  const commandOf = (wayOut: string): string | undefined => /run: pgcm (\w+( pg02)?)/.exec(wayOut)?.[1];
  const others = [
    'lock',
    'lock-table',
    'full',
    'overload',
    'refused',
    'exhausted',
    'faulty',
    'no-ids',
    'not-accepting',
    'closed',
    'silent',
    'stuck',
    'frozen',
    'of-a-later-release',
  ];
  const cures: Record<string, string> = { 'lost-memory': 'restart', damaged: 'rebuild pg02' };
  for (const cause of [...Object.keys(cures), ...others])
    for (const { wayOut } of [
      memberFinding('member-fails-logins', 'pg02', { cause, error }),
      memberFinding('primary-cannot-serve', 'pg02', { why, cause, disk: undefined }),
    ])
      assert.equal(commandOf(wayOut), cures[cause], cause);
});

it('the advice follows from the values', () => {
  const page = { counted: [], copy: undefined, source: 'pg03', isNative: true };
  const disk = memberFinding('member-copy-stopped', 'a', { why });
  for (const [found, advice] of [
    [
      memberFinding('primary-cannot-serve', 'a', { why, cause: undefined, disk: undefined }),
      /^check the firewall/,
    ],
    [memberFinding('primary-cannot-serve', 'a', { why, cause: undefined, disk }), /docs\/disks.md$/],
    [memberFinding('primary-read-only', 'a', { isInSpec: true }), /^run: pgcm config unset/],
    [memberFinding('primary-read-only', 'a', { isInSpec: false }), /^run there: ALTER SYSTEM/],
    [
      memberFinding('member-keeps-commits', 'a', { why, isAbsent: true }),
      /^start a, and do not remove it.*salvage/,
    ],
    [memberFinding('member-keeps-commits', 'a', { why, isAbsent: false }), /^pgcm keeps the data of a/],
    [memberFinding('primary-is-only-member', [], { isNative: true }), /pgcm token$/],
    [memberFinding('etcd-alarm-raised', [], { alarm: 'NOSPACE' }), /^run on a database host/],
    [memberFinding('etcd-alarm-raised', [], { alarm: 'CORRUPT' }), /^run on each host of etcd/],
    [
      memberFinding('member-has-bad-page', 'a', { ...page, cure: 'primary' }),
      /^check that pg03 .*pgcm rebuild a\./,
    ],
    [
      memberFinding('member-has-bad-page', 'a', { ...page, cure: 'primary', isNative: false }),
      /the cluster manager/,
    ],
    [
      memberFinding('member-has-bad-page', 'a', { ...page, cure: 'standby' }),
      /^rebuild no standby.*--to pg03/,
    ],
    [memberFinding('member-has-bad-page', 'a', { ...page, cure: 'search' }), /^rebuild no standby\. Look/],
    [memberFinding('member-has-bad-page', 'a', { ...page, cure: 'keep' }), /^keep this data/],
  ] as const)
    assert.match(found.wayOut, advice);
});
