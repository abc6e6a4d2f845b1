import type { Finding } from '../../checks/finding.js';
import { adviceForKept } from '../../replication/lost-wal.js';
import { findings } from '../catalogue.js';
import type { ForeignText, Problem } from '../problem.js';
import { adviceForAccess } from './access.js';

type Because = { why: Problem };

export interface BadPages {
  counted: readonly { database: string; count: number; lastAt: string }[];
  copy: { member: string; page: string } | undefined;
  /** `primary` and `standby` say where a good copy probably is, and `source` names that member. */
  cure: 'primary' | 'standby' | 'keep' | 'search';
  source: string;
  isNative: boolean;
}

const READ_ONLY = 'default_transaction_read_only';

/** ALTER SYSTEM would override `pgcm config` on one member, and leave the others read-only. */
export const adviceForReadOnly = (isInSpec: boolean): string =>
  isInSpec
    ? `run: pgcm config unset ${READ_ONLY}`
    : `run there: ALTER SYSTEM SET ${READ_ONLY} = off, and then: SELECT pg_reload_conf(). If ALTER ROLE ALL has set it, run on the primary: BEGIN READ WRITE; ALTER ROLE ALL RESET ${READ_ONLY}; COMMIT`;

const FOR_COMMITS = 'start or repair a standby; see "When commits wait" in docs/troubleshooting.md';

const SEE_BAD_PAGE = '"A bad page" in docs/troubleshooting.md';

/** What the reports and inspections of the members say about commits, logins and a failover. */
export const memberFinding = findings({
  'read-only': {
    'primary-in-recovery': () => [
      'this member should be the primary, but its PostgreSQL runs as a standby',
      'see the log of pgcm supervise on this member',
    ],
    'primary-read-only': ({ isInSpec }: { isInSpec: boolean }) => [
      `the primary refuses writes, because ${READ_ONLY} is on`,
      adviceForReadOnly(isInSpec),
    ],
  },
  'commits-wait': {
    'commits-lack-standby': ({ why }: Because) => [`commits wait: ${why.text}`, FOR_COMMITS],
    'commits-need-silent-standby': ({ standby, why }: Because & { standby: string }) => [
      `commits wait: they need ${standby}, but ${why.text}`,
      FOR_COMMITS,
    ],
  },
  'logins-fail': {
    'member-fails-logins': ({ cause, error }: { cause: string; error: ForeignText }, member) => [
      error.text,
      adviceForAccess(cause, member) ?? '',
    ],
  },
  'cannot-serve': {
    'primary-cannot-serve': (
      { why, cause, disk }: Because & { cause: string | undefined; disk: Finding | undefined },
      member,
    ) => [
      why.text,
      adviceForAccess(cause ?? '', member) ??
        disk?.wayOut ??
        'check the firewall, the MTU, listen_addresses, pg_hba.conf and the disk of this member; see "The primary cannot serve" in docs/troubleshooting.md',
    ],
  },
  'missing-commits': {
    'member-keeps-commits': ({ why, isAbsent }: Because & { isAbsent: boolean }, member) => [
      `${why.text}. They may have been acknowledged before ${member} joined, or before a member that lacked them was promoted`,
      (isAbsent ? `start ${member}, and do not remove it. ` : '') + adviceForKept(member),
    ],
  },
  'copy-stopped': {
    'member-copy-stopped': ({ why }: Because, member) => [
      why.text,
      `remove the cause, and run: pgcm rebuild ${member}. See "A base backup fails" in docs/disks.md`,
    ],
  },
  'no-sync-standby': {
    'primary-is-only-member': ({ isNative }: { isNative: boolean }) => [
      'the primary is the only member, so no standby could be promoted',
      isNative ? 'add a database host. If pgcm init created this cluster, run: pgcm token' : 'add a standby',
    ],
    'no-standby-promotable': () => [
      'no standby may be promoted, so a failover would not work now',
      'to see what each standby lacks, run: pgcm failover --dry-run',
    ],
  },
  'postgres-error': {
    'postgres-runs-again': ({ why }: Because) => [
      `PostgreSQL runs again after this error: ${why.text}`,
      "see PostgreSQL's log",
    ],
    'postgres-stays-down': ({ why }: Because) => [
      `PostgreSQL has died or does not start: ${why.text}`,
      'remove the cause; pgcm keeps trying to start PostgreSQL',
    ],
    'standby-needs-rebuild': ({ why, mayBeUnmounted }: Because & { mayBeUnmounted: boolean }, member) => [
      `PostgreSQL does not start: ${why.text}`,
      `${mayBeUnmounted ? 'mount that disk. Only if its data is lost for good,' : 'check the disk, and then'} run: pgcm rebuild ${member}`,
    ],
  },
  'outdated-report': {
    'member-report-outdated': ({ why }: Because) => [
      `the report of this member in etcd is outdated: ${why.text}`,
      'check that etcd accepts writes, and run there: journalctl --unit pgcm-supervise',
    ],
  },
  'etcd-alarm': {
    'etcd-alarm-raised': ({ alarm }: { alarm: string }) => [
      `etcd has raised the alarm ${alarm}${alarm === 'NOSPACE' ? ': it is out of space' : ''}, and refuses writes. So a failover would not work`,
      `run on ${alarm === 'NOSPACE' ? 'a database host' : 'each host of etcd'}: pgcm repair-etcd. With your own etcd, see "etcd is full" in docs/troubleshooting.md`,
    ],
  },
  'bad-page': {
    'member-has-bad-page': ({ counted, copy, cure, source, isNative }: BadPages, member) => {
      const places = counted.map(
        ({ database, count, lastAt }) =>
          `${count} in ${database === '' ? 'the shared catalogs' : `the database ${database}`}, the last at ${lastAt}`,
      );
      if (copy !== undefined) places.push(`in a base backup for ${copy.member}, ${copy.page}`);
      const rebuild = isNative
        ? `run: pgcm rebuild ${member}`
        : `give ${member} a new base backup with the cluster manager`;
      // A member without failures may just not have read the page. So the advice begins with a check.
      const advice = {
        primary: `check that ${source} can read the data, then ${rebuild}`,
        standby: `rebuild no standby. Check that ${source} can read the data, and run: pgcm failover --to ${source}. Then ${rebuild}`,
        keep: 'keep this data until the cluster has a primary without bad pages',
        search:
          'rebuild no standby. Look for a good copy on each of them, or in a backup from before the damage',
      }[cure];
      return [
        `the data has a bad page. Checksum failures: ${places.join('; ')}`,
        `${advice}. See ${SEE_BAD_PAGE}`,
      ];
    },
    'backup-has-bad-page': ({ label }: { label: string }) => [
      `the backup ${label} has copied a bad page from the primary of that time`,
      `get the good copy from a standby or an earlier backup: see ${SEE_BAD_PAGE}. Then run: pgcm backup now --full`,
    ],
  },
});
