import type { ExplainedGroup } from '../../domain/checks/explanation.js';

export const clusterGroup = {
  title: 'If pgcm runs PostgreSQL',
  kinds: {
    'no-quorum': {
      means: 'etcd has no majority.',
      risk: 'No standby can be promoted, and no switchover works.',
      cure: 'Start the members of etcd. Only if their hosts are lost for good, begin with `pgcm recover --dry-run`.',
      see: ['troubleshooting.md#etcd-is-down', 'recover.md'],
    },
    'no-primary': {
      means: 'The cluster has no primary.',
      risk: 'Nobody can write. Clients wait, and get errors after `hold-timeout`.',
      cure: 'A failover may be under way, so run `pgcm status` again. It shows what each member waits for. Promote no member by hand.',
      see: ['troubleshooting.md#the-primary-is-lost'],
    },
    'nobody-entitled': {
      means: 'No running member has every acknowledged commit.',
      risk: 'There is no primary. To promote another member could lose commits.',
      cure: 'Start a member that the line `Failover` of `pgcm status` names. Only if all of them are lost for good, promote another.',
      see: ['troubleshooting.md#all-members-that-may-be-promoted-are-lost'],
    },
    'unusable-record': {
      means: 'The record of who may be promoted is missing or damaged.',
      risk: 'The primary cannot be moved or replaced.',
      cure: 'Run `pgcm adopt NODE` as the finding says, on the last primary or its synchronous standby. Commits that NODE lacks are lost.',
      see: ['troubleshooting.md#the-record-of-who-may-be-promoted-is-lost'],
    },
    'needs-upgrade': {
      means: 'A newer pgcm has written to etcd.',
      risk: "The older pgcm cannot read all of the cluster's state, and no switchover works.",
      cure: 'Update pgcm on that host, and restart its services.',
      see: ['install.md#update-pgcm'],
    },
    maintenance: {
      means: 'An administrator has turned off automatic starts, promotions and repairs.',
      risk: 'A lost primary is not replaced.',
      cure: 'When the work is done, run `pgcm maintenance off`.',
      see: ['operations.md#maintenance-mode'],
    },
    'host-down': {
      means: 'The host of a standby is down. The switchover does not need it.',
      risk: 'One standby fewer can be promoted afterwards.',
      cure: 'Start the host. If it is lost for good, run `pgcm remove NODE`.',
    },
    'supervise-down': {
      means: '`pgcm supervise` is down on a standby that the switchover does not need.',
      risk: 'That standby follows the new primary only once `supervise` runs.',
      cure: 'Run `systemctl start pgcm-supervise` there.',
    },
    'standby-down': {
      means:
        'A standby that the switchover does not need is down, or keeps the old version after an upgrade.',
      risk: 'Readers may get errors, and one standby fewer can be promoted.',
      cure: 'Bring the standby back as the finding says.',
      see: ['troubleshooting.md#a-standby-is-down'],
    },
    'host-just-lost': {
      means: 'A host has just stopped answering, and its proxy is still registered.',
      risk: 'That proxy cannot pause its clients.',
      cure: 'Try again. `pgcm failover` waits up to 12 s for the registration to expire.',
    },
    'application-host': {
      means: 'An application host may not move the primary. With `--dry-run`, this is a notice.',
      risk: 'None.',
      cure: 'Run the command as root on a database host.',
    },
    'bad-version': {
      means: 'A host has a version of a binary that is known to be bad.',
      risk: 'The finding names the defect.',
      cure: 'Install another version.',
      see: ['install.md#tested-versions'],
    },
    'untested-version': {
      means: 'A host has a version of a binary with which pgcm is not tested, or which has a minor defect.',
      risk: 'It may behave differently. The finding names a known defect, and the version without it.',
      cure: 'Prefer a tested version, or try a switchover and a restore on a test cluster.',
      see: ['install.md#tested-versions'],
    },
    'old-code': {
      means: 'A service still runs the code from before an update.',
      risk: 'The fixes of that update are not in effect.',
      cure: 'Run `pgcm restart --pending`.',
      see: ['troubleshooting.md#an-update-is-not-in-effect'],
    },
    'exposed-program': {
      means: "PostgreSQL runs from the files of its package, not from pgcm's copy.",
      risk: 'An update of that package can break the running server.',
      cure: 'Run `pgcm restart --pending`. If pgcm could make no copy, the log of `pgcm-supervise` says why.',
      see: ['updates.md#update-packages'],
    },
    'mixed-program': {
      means: 'An update has replaced the files of a running PostgreSQL.',
      risk: 'Functions and replication can fail until the restart.',
      cure: 'Run `pgcm restart --pending` now.',
      see: ['troubleshooting.md#an-update-is-not-in-effect'],
    },
    'sort-order': {
      means:
        'A member sorts text differently, because it has another glibc or ICU. On a standby, this is a note.',
      risk: 'Indexes on text can give wrong answers there.',
      cure: 'Give all hosts the same version, and rebuild the indexes if it is a new one.',
      see: ['troubleshooting.md#the-sort-order-differs'],
    },
    'stale-indexes': {
      means: 'Indexes were built with another sort order.',
      risk: 'They can give wrong answers.',
      cure: 'Rebuild the indexes in the databases that the finding names.',
      see: ['updates.md#sort-order'],
    },
    turn: {
      means: 'A host reboots, restarts etcd or leaves.',
      risk: 'Other hosts wait for it before they do the same.',
      cure: 'Wait. `pgcm operations` lists the job.',
      see: ['updates.md#reboot'],
    },
    operation: {
      means: 'An operation runs or is scheduled, or an upgrade or an import is not finished.',
      risk: 'Other jobs may wait for it.',
      cure: '`pgcm operations ID` shows its progress. Finish an upgrade or an import as the finding says.',
    },
    'operation-stuck': {
      means: 'An operation no longer advances. Usually it waits for a member that is down.',
      risk: 'Its work is half done. A failover does not wait for it.',
      cure: '`pgcm operations ID` shows what it waits for. Start that member, or run `pgcm cancel ID`.',
      see: ['troubleshooting.md#an-operation-is-stuck'],
    },
    'import-stalled': {
      means: 'The replication of an import has stopped or may have a gap, or its slot keeps much WAL.',
      risk: 'The import falls behind, and the WAL can fill a disk.',
      cure: 'Remove the cause that the finding names.',
      see: ['import.md#if-something-fails'],
    },
    'member-setting': {
      means: 'A member is in maintenance, has priority 0, or overrides a setting with `ALTER SYSTEM`.',
      risk: 'It may not be promoted, or may behave differently from the others.',
      cure: 'Nothing, if that is intended. `pgcm member` lists priorities and maintenance.',
    },
    'returned-host': {
      means: 'A host that was declared lost has returned.',
      risk: 'It may have commits that the cluster lacks.',
      cure: 'Run `pgcm salvage` there to read them. Only then run `pgcm rejoin`, which discards its data.',
      see: ['recover.md'],
    },
    backup: {
      means:
        'A backup or its verification failed or is overdue, or the archive has a gap. As a note: pgcm makes no backups.',
      risk: 'You may be unable to restore recent data.',
      cure: '`pgcm backup list` says what failed. Remove the cause, and run `pgcm backup now`. To begin with backups, see `pgcm backup setup --help`.',
      see: ['troubleshooting.md#backups-fail'],
    },
    'virtual-address': {
      means: 'Nothing answers on the virtual address, or a member cannot take it.',
      risk: 'Its clients cannot connect, now or after the loss of a host.',
      cure: '`pgcm vip` shows which host has it. Check keepalived and PgBouncer there.',
      see: ['vip.md'],
    },
    'ca-change': {
      means: 'The CA is being replaced.',
      risk: 'The replacement waits for a host that is off.',
      cure: 'Wait, and start each host that the finding names.',
      see: ['certificates.md#replace-the-ca'],
    },
    'forced-handover': {
      means: 'The old primary did not shut down within `handover-timeout`.',
      risk: 'No commit is lost, but members may have needed pg_rewind.',
      cure: 'Before the next switchover, remove the cause that the notice names: processes that exited slowly, pages of unlogged tables, many writes, or a slow disk.',
    },
  },
} satisfies ExplainedGroup;
