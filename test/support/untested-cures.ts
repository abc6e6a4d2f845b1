/**
 * The findings whose cure no test follows, by reason. test/unit/cures.test.ts fails for a finding that is neither here
 * nor cured by a test. To write such a test, see `cures` in advice.ts, and delete the code here.
 */

export const NO_COMMAND = 'the advice is prose, points to the manual, or is absent';
export const ONLY_SHOWS = 'the command only shows the cause, or the next step';

const codes = (list: string): readonly string[] => list.trim().split(/\s+/);

export const untestedCures: Readonly<Record<string, readonly string[]>> = {
  [NO_COMMAND]: codes(`
    aborts-base-backup blocker-awaited blocker-in-session blocker-to-terminate bouncer-console-silent
    bouncer-pools-sessions bouncer-uses-processor cannot-delay-packets cannot-pool-prepared check-outdated
    checkpoint-outlasts-pause checkpoint-unfinished checkup-denied checkup-failed clients-cannot-connect
    closed-logins-in-pools commits-lack-standby commits-need-silent-standby database-lacks-file
    databases-untried disk-nearly-full endpoint-at-limit ends-direct-clients etcd-link-fails
    etcd-needs-primary-host expiry-held-by-restore flushes-outlast-pause host-has-turn host-just-lost
    huge-pages-missing indexes-sorted-otherwise jobs-unread key-unreadable loses-logical-slots
    lock-may-be-pooled
    losses-need-login machine-has-twin manager-sees-two-primaries member-offline-in-manager member-slot-lags
    member-without-endpoint move-not-forecast move-not-prepared node-api-silent node-api-unreachable
    node-bouncer-unhealthy node-not-inspected node-part-unhealthy node-partly-inspected node-unhealthy
    node-without-etcd node-without-manager node-without-quorum none-synchronous notify-without-sender
    pacemaker-agent-paf pacemaker-moves-along pacemaker-node-joining patroni-address-refused
    patroni-needs-certificate patroni-nosync patroni-strict-mode patroni-wrong-login patroni-wrong-url
    pause-not-estimated pool-cannot-reconnect pool-exhausted pooled-session-state pooled-tool
    postgres-runs-again postgres-stays-down primary-in-recovery primary-just-lost primary-sorts-otherwise
    primary-unseen primary-without-api proxy-hold-over proxy-holds-clients proxy-pause-failed
    proxy-record-unread proxy-route-failed proxy-route-outdated proxy-without-route query-wait-below-pause
    relay-not-set-up relay-uses-processor session-closed session-would-close sessions-carried
    switchover-carries-sessions switchover-holds-sessions
    record-needs-upgrade rehearsal-unanswered replication-login-fails rewound-member-in-doubt
    role-lost-password route-cannot-change route-misses-primary
    route-missing route-stays-unsaved sender-stale several-writers shutdown-cut shutdown-cut-by-slow-disk
    shutdown-cut-by-unlogged shutdown-cut-by-writes shutdown-cut-in-exits slot-copies-not-ready slot-copy-lags
    spare-standby-hangs standby-far-behind standby-sorts-otherwise standbys-unknown summary-bad-record
    summary-maintenance summary-members-down summary-newer-key summary-no-primary summary-no-record
    summary-no-successor summary-rehearsal-failed switchover-closes-sessions switchover-record-unread
    switchover-without-role synchronous-commit-weak target-barred target-disconnected target-lag-unknown
    target-lags target-missing target-name-taken target-not-awaited target-not-in-recovery
    target-not-receiving target-not-streaming target-not-synchronous target-of-other-cluster target-offline
    target-sender-stale target-silent target-unclean target-without-api target-wrong-role unknown-slot-lags
    verified-backup-spared version-not-tested virtual-address-amiss voters-unanswered wait-limit-below-hold
    wait-limit-below-pause would-fail-as-primary`),
  [ONLY_SHOWS]: codes(`
    archive-command-fails archive-has-gap archive-is-slow backups-are-off clock-behind-primary disk-has-fault
    disk-writes-slowly endpoint-fails etcd-reads-failed etcd-without-leader
    heartbeat-fails host-left-by-move inspection-incomplete inspection-unanswered inspection-unsupported
    member-being-repaired member-postgres-unusable member-report-outdated member-without-wal move-not-verified
    no-standby-promotable node-postgres-unhealthy operation-is-running pacemaker-constraints-block
    pacemaker-may-move-back pacemaker-refuses-move pgcm-builds-differ pool-locked-by-replay pools-not-loaded
    primary-is-only-member program-not-copied replay-backlog rules-not-copied slots-not-searched spare-standby-broken
    spool-fails spool-waits target-ignores-reloads target-is-primary target-unfit target-unknown
    unlogged-not-searched voter-host-down voter-stalled voters-not-reached webhook-fails`),
  'the command prints the one that cures': codes(`
    privileged-roles-unnamed`),
  'it needs Pacemaker': codes(`
    member-away pacemaker-action-failed pacemaker-ban pacemaker-busy pacemaker-instance-blocked
    pacemaker-maintenance pacemaker-node-away pacemaker-node-leaving pacemaker-node-maintenance
    pacemaker-node-unclean pacemaker-preference pacemaker-stops-all pacemaker-unmanaged target-away`),
  'it needs Patroni': codes(`
    move-unfinished patroni-paused patroni-pending-restart patroni-switchover-scheduled`),
  'it needs two versions of a program': codes(`
    relay-runs-old-code
    expiry-held-by-upgrade reserve-stopped upgrade-awaits-finish version-has-bug version-has-rare-bug`),
  'it takes an hour or more to appear': codes(`
    backup-overdue expiry-hold-forgotten first-backup-overdue first-verification-overdue verification-overdue`),
  'the command would change the kernel of the machine that runs the test': codes(`
    open-files-run-out`),
  "the cgroups of the tests' hosts cannot limit processes": codes(`
    processes-run-out`),
  'the command is for the time after the switchover, when the finding has gone anyway': codes(`
    leaves-work-half-done loses-statistics session-aborted`),
  'it goes by itself within seconds, so a test could not tell what has cured it': codes(`
    failover-lock-held leftover-move`),
  'it appears only after ten minutes, and its command is that of operation-lacks-member': codes(`
    operation-without-progress`),
};
