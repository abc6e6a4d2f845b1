import { interrupted, usual, type CommandText } from '../command-text.js';

export const operationStatuses = [
  ...usual,
  ['3', 'refused: nothing was changed'],
  ['4', 'a change did not work, and pgcm has taken it back'],
  ['5', 'stopped or cancelled: a part of the work is done'],
  [interrupted[0], `${interrupted[1]}. The operation goes on`],
] as const;

const NATIVE = 'Requires cluster-manager = "native". The work goes on if you close the terminal.';

/** The help texts of the commands that request operations. */
export const operationTexts = {
  config: {
    summary: 'change settings, pg_hba rules and pools on all hosts',
    about: [
      "NAME is a setting of PostgreSQL, sync-mode, sync-standbys or silence-timeout. `set hba='RULE'` adds a rule to pg_hba.conf, and " +
        "`unset hba='RULE'` removes it. `pgcm config show` is another name for `pgcm show-config`.",
      'For PgBouncer, NAME is pool-mode, pool-size, host-connections, host-clients, host-sessions or client-tls. One database has ' +
        'database.NAME.pool-size and database.NAME.pool-mode, and so has role.NAME.',
      '`edit FILE` replaces all settings and rules. Unless the file was made from the current output of `list`, it asks before it ' +
        'removes any, or undoes later changes. `rollback` asks before it removes more than the last change has added.',
      '`tune` proposes settings that suit the memory, processors and disks of the members, and asks before it applies them.',
      'PostgreSQL validates a change on every member, and the standbys try it before the primary. Only a new pool-mode closes connections.',
      NATIVE,
    ],
    statuses: operationStatuses,
  },
  member: {
    summary: "set a member's priority and zone, or keep readers away",
    about: [
      'priority=0..100: the standby with the highest priority is synchronous, and becomes the next primary. The default is ' +
        '50. A member with 0 is never promoted. zone=NAME: a standby in another zone than the primary comes first. ' +
        'readers=off: read-only clients use this member only if there is no other. sort-order=any: this member may be ' +
        'promoted although it sorts text differently. That ends when the sort order of the primary changes.',
      NATIVE,
    ],
    statuses: operationStatuses,
  },
  restart: {
    summary: 'restart PostgreSQL on all members, without a failed query',
    about: [
      'Restarts the standbys one at a time, and then moves the primary, which restarts it. Clients wait once. ' +
        'If a member does not start, pgcm restores the last working settings, and restarts no other member.',
      NATIVE,
    ],
    statuses: operationStatuses,
  },
  reload: {
    summary: "reload PostgreSQL's configuration files on all members",
    about: [
      'The standbys reload first. If a file has an error, the command names its line, and stops.',
      NATIVE,
    ],
    statuses: operationStatuses,
  },
  rebuild: {
    summary: 'replace the data of a standby with a new base backup',
    about: [
      'The standby is stopped during the base backup. Its old data stays until the base backup is complete, and starts again if you ' +
        'cancel, unless you give --discard-data. A switchover is possible meanwhile.',
      NATIVE,
    ],
    statuses: operationStatuses,
  },
  backup: {
    summary: 'set up, make, list and verify backups',
    about: [
      'pgBackRest makes the backups.',
      'LOCATION is a shared directory, s3://BUCKET/PATH, gs://BUCKET/PATH or azure://ACCOUNT/CONTAINER/PATH.',
      NATIVE,
    ],
    statuses: operationStatuses,
  },
  restore: {
    summary: 'get a table, a database or the whole cluster back',
    about: [
      'With --database, run it on the primary. It brings tables or one database into the running cluster, and overwrites nothing.',
      'With --into, pgcm starts a separate server with the old data, and leaves the cluster alone. Without either, the whole ' +
        'cluster goes back, and later commits are lost. The present data is kept until --discard, and --undo returns to it.',
      'Requires cluster-manager = "native".',
    ],
    statuses: operationStatuses,
  },
  upgrade: {
    summary: 'upgrade PostgreSQL to a later major version',
    about: [
      'pgcm checks all members, does a trial run on a copy of the schema, and runs pg_upgrade while clients wait. One standby ' +
        'keeps the old version until --finish. --back returns to it, and loses all commits since the upgrade.',
      'Requires cluster-manager = "native".',
    ],
    statuses: operationStatuses,
  },
  import: {
    summary: 'bring in the databases of another PostgreSQL server',
    about: [
      'Run check, copy, switch and finish, in this order. See docs/import.md.',
      'Requires cluster-manager = "native".',
    ],
    statuses: operationStatuses,
  },
  operations: {
    summary: 'list the running and scheduled operations, or watch one',
    about: ['With an ID, the command shows the progress of this operation, and exits with its status.'],
    statuses: operationStatuses,
  },
  cancel: {
    summary: 'cancel an operation, or another running job',
    about: [
      '`pgcm operations` lists the IDs. An operation completes its switchover first, and starts a stopped member again.',
    ],
    statuses: [...usual, ['3', 'it is too late, and the message says why'], interrupted],
  },
} as const satisfies Readonly<Record<string, CommandText>>;
