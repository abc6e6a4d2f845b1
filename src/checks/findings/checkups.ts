import type { ArchiveQueue, Checkup, ConfigError, Disk, ServerCheckup } from '../../domain/checks/checkup.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatWholeSeconds } from '../../domain/spans.js';
import { roundedSize } from '../../domain/sizes.js';
import type { NodeFacts } from '../node-facts.js';
import { addressOf, checkupOf, primaryNode, reportOf, valueOf, type Facts } from '../observe.js';
import { slotFindings } from '../slots.js';
import { howToAllowWrites } from './readiness.js';
import { finding, notice, type Finding } from '../../domain/checks/finding.js';

/** Judges the checkup and the report of each member. The functions below leave the subject to this one. */
export function checkupFindings(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) => {
    const checkup = checkupOf(node);
    const found = [
      ...unfit(node, facts),
      ...(checkup?.server === undefined ? [] : ofServer(checkup.server, checkup)),
      ...slotFindings(node, facts),
      ...readOnlyStandby(node, facts),
      ...lag(node, facts),
      ...fullDisks(checkup?.disks ?? []),
      ...spool(checkup?.spool),
    ];
    const restart = reportOf(facts, node.name)?.obeys === true && { wayOut: 'run: pgcm restart --pending' };
    return found.map((one) => ({
      ...one,
      ...(one.kind === 'pending-restart' && restart),
      subject: node.name,
    }));
  });
}

function* unfit({ name }: NodeFacts, facts: Facts): Generator<Finding> {
  const why = reportOf(facts, name)?.unfit;
  if (why === undefined || primaryNode(facts)?.name === name) return;
  const wayOut = 'remove the cause; pgcm notices this by itself';
  yield finding('unfit', '', `this member could not take over now: ${why}`, wayOut);
}

const RELOAD = 'SELECT pg_reload_conf()';

function* readOnlyStandby(node: NodeFacts, facts: Facts): Generator<Finding> {
  const isStandby = valueOf(node.inspection)?.postgres?.inRecovery === true;
  // A member whose PostgreSQL pgcm runs also reports this itself, as `unfit`, but a moment later.
  if (
    !isStandby ||
    checkupOf(node)?.server?.readOnly !== true ||
    reportOf(facts, node.name)?.unfit !== undefined
  )
    return;
  yield finding(
    'read-only',
    '',
    'as the primary, this member would refuse writes, because default_transaction_read_only is on',
    howToAllowWrites(facts),
  );
}

function* ofServer(server: ServerCheckup, { runsPostgres }: Checkup): Generator<Finding> {
  yield* server.configErrors.map(configError);
  yield* pendingRestart(server, runsPostgres);
  if (server.replayPaused) {
    yield finding(
      'replay-paused',
      '',
      'this standby has paused the replay of WAL',
      "see PostgreSQL's log for the reason; if it was paused by hand, run there: SELECT pg_wal_replay_resume()",
    );
  }
  yield* archive(server.archive);
  if (server.missingHugePages > 0) {
    yield finding(
      'huge-pages',
      '',
      'PostgreSQL has large buffers but no huge pages, so its processes exit slowly, and a switchover pauses longer',
      `put vm.nr_hugepages = ${server.missingHugePages} into /etc/sysctl.d/60-postgresql.conf, and reboot this host. See "Huge pages" in docs/settings.md`,
    );
  }
}

const consequences = {
  reload: 'PostgreSQL ignores every reload, and would not start again',
  start: 'PostgreSQL would not start again',
  serving: 'After its next start, other hosts could not connect to PostgreSQL',
  none: 'PostgreSQL ignores this file',
} as const;

function configError({ file, line, message, prevents }: ConfigError): Finding {
  const place = `${file || 'the configuration'}${line > 0 ? `, line ${line}` : ''}`;
  return (prevents === 'none' ? notice : finding)(
    'config-error',
    '',
    `error in ${place}: ${message}. ${consequences[prevents]}`,
    `correct the file, then run there: ${RELOAD}`,
  );
}

function* pendingRestart({ pendingRestart: all }: ServerCheckup, runsPostgres: boolean): Generator<Finding> {
  const kind = 'pending-restart';
  const held = all.filter(({ overridden }) => overridden && runsPostgres).map(({ name }) => name);
  const changed = all.filter(({ overridden }) => !overridden).map(({ name }) => name);
  if (changed.length > 0) {
    const text = `PostgreSQL must be restarted to use the new value of ${changed.join(', ')}`;
    const how = runsPostgres
      ? 'stop it with pg_ctl stop, and it is started again'
      : 'use the cluster manager';
    const wayOut = `on the primary, first run: pgcm failover; to restart a standby, ${how}`;
    yield finding(kind, '', text, wayOut);
  }
  if (held.includes('shared_buffers')) {
    const text =
      'shared_buffers was too large for the memory of this host, so pgcm has started PostgreSQL with less';
    const wayOut = 'add memory, or lower the value, as pgcm config tune does. Then restart this member';
    yield finding(kind, '', text, wayOut);
  }
  const raised = held.filter((name) => name !== 'shared_buffers');
  if (raised.length > 0) {
    const text = `the configured value of ${raised.join(', ')} is not in effect yet: pgcm has started PostgreSQL with the value that a standby needs`;
    const wayOut = 'see docs/settings.md';
    yield finding(kind, '', text, wayOut);
  }
}

const MEGABYTE = 1_024 ** 2;

/** A smaller backlog is replayed in a moment, however old it is. */
const LARGE_BACKLOG = 16 * MEGABYTE;
/** A busy standby often has a large backlog, but only one that is a moment old. */
const NOTABLE_DELAY: Milliseconds = 1_000;
const LONG_DELAY: Milliseconds = 10_000;

/** The rule of the alert PgcmFailoverEndangered, in bytes. */
const FAR_BEHIND = 1e9;

function lag(node: NodeFacts, facts: Facts): readonly Finding[] {
  const found = [...replayLag(node, facts)];
  const primary = primaryNode(facts);
  if (found.length > 0 || primary === undefined) return found;
  const isIt = ({ name }: { readonly name: string }): boolean => name === node.name;
  const unreceived = valueOf(primary.inspection)?.postgres?.senders.find(isIt)?.lag ?? 0;
  const behind = unreceived + (checkupOf(primary)?.server?.replays.find(isIt)?.backlog ?? 0);
  if (behind <= FAR_BEHIND) return [];
  const text = `this standby is ${roundedSize(behind)} of WAL behind the primary`;
  return [notice('replay-lag', '', text, 'wait; if the lag grows, check its network and its disk')];
}

function* replayLag({ name }: NodeFacts, facts: Facts): Generator<Finding> {
  const primary = primaryNode(facts);
  if (primary === undefined || primary.name === name) return;
  const replays = checkupOf(primary)?.server?.replays ?? [];
  const address = addressOf(facts, name);
  const replay = replays.find((one) => one.name === name) ?? replays.find((one) => one.address === address);
  if (replay === undefined || replay.backlog === 0) return;
  const isLarge = replay.backlog > LARGE_BACKLOG;
  if (replay.delay < (isLarge ? NOTABLE_DELAY : LONG_DELAY)) return;
  yield (isLarge && replay.delay >= LONG_DELAY ? finding : notice)(
    'replay-lag',
    '',
    `this standby has not replayed ${roundedSize(replay.backlog)} of its WAL, and is ${formatWholeSeconds(replay.delay)} behind. A promotion must replay this WAL first`,
    "wait, or run there: SELECT wait_event FROM pg_stat_activity WHERE backend_type = 'startup'",
  );
}

/** Whether a promotion of this standby would first have to replay more than `limit` bytes of WAL that is not fresh. */
export function isSlowToPromote(facts: Facts, name: string, limit: number): boolean {
  const primary = primaryNode(facts);
  const replay = primary && checkupOf(primary)?.server?.replays.find((one) => one.name === name);
  return replay !== undefined && replay.backlog > limit && replay.delay >= NOTABLE_DELAY;
}

/** The rule of the alert PgcmDiskFull. */
const LOW = { share: 0.1, bytes: Infinity };
/** Both limits must be reached: a twentieth of a large disk is still enough for a switchover. */
const CRITICAL = { share: 0.05, bytes: 1_024 * MEGABYTE };
/** Four WAL files. */
const LEAST_FREE = 64 * MEGABYTE;

function fullDisks(disks: readonly Disk[]): readonly Finding[] {
  // pg_wal is usually on the disk of the data directory.
  const distinct = disks.filter(
    (disk, at) =>
      !disks
        .slice(0, at)
        .some(({ size, free }) => size === disk.size && Math.abs(free - disk.free) < MEGABYTE),
  );
  return distinct.flatMap(({ path, free, size }): readonly Finding[] => {
    const isBelow = ({ share, bytes }: typeof LOW): boolean =>
      free < Math.max(LEAST_FREE, Math.min(share * size, bytes));
    if (!isBelow(LOW)) return [];
    const text = `the disk of ${path} is nearly full: ${roundedSize(free)} of ${roundedSize(size)} are free`;
    const wayOut =
      'free some space or enlarge the disk, but never delete files in pg_wal; see "A disk is nearly full" in docs/troubleshooting.md';
    return [(isBelow(CRITICAL) ? finding : notice)('disk-full', '', text, wayOut)];
  });
}

/** A working archive takes a file within seconds. */
const SLOW_ARCHIVE: Milliseconds = 15_000;
const LONG_QUEUE = 8;

function* archive(queue: ArchiveQueue | undefined): Generator<Finding> {
  if (queue === undefined || queue.files === 0) return;
  if (queue.error !== undefined) {
    const text = `the WAL archive fails: ${queue.error}; ${describeQueue(queue)}`;
    const wayOut =
      "see the error of archive_command in PostgreSQL's log, and run there: SELECT * FROM pg_stat_archiver";
    yield finding('archive-failing', '', text, wayOut);
  } else if (queue.age >= SLOW_ARCHIVE || queue.files >= LONG_QUEUE) {
    const text = `the WAL archive is slow: ${describeQueue(queue)}`;
    const wayOut =
      'check that the archive or the backup repository answers, and run there: SELECT * FROM pg_stat_archiver';
    yield finding('archive-slow', '', text, wayOut);
  }
}

function* spool(queue: ArchiveQueue | undefined): Generator<Finding> {
  if (queue === undefined || queue.files === 0) return;
  const text = `pgcm still has to archive WAL that this member wrote on an earlier timeline: ${describeQueue(queue)}`;
  const kind = queue.error === undefined ? 'archive-slow' : 'archive-failing';
  const wayOut =
    'keep this host until they are archived; to follow it, run there: journalctl --unit pgcm-supervise';
  yield finding(kind, '', queue.error === undefined ? text : `${text}; ${queue.error}`, wayOut);
}

function describeQueue({ files, age }: ArchiveQueue): string {
  return files === 1
    ? `1 file has waited for ${formatWholeSeconds(age)}`
    : `${files} files wait, the oldest for ${formatWholeSeconds(age)}`;
}

/** Reports the members whose configuration pgcm could not check. */
export function uncheckedFindings({ nodes }: Facts): readonly Finding[] {
  return nodes.flatMap((node): readonly Finding[] => {
    const [checkup, postgres] = [checkupOf(node), valueOf(node.inspection)?.postgres];
    // If PostgreSQL does not answer at all, or shuts pgcm out, another finding says so.
    if (checkup === undefined || postgres === undefined || postgres.accessCause !== undefined) return [];
    if (checkup.failure !== undefined) {
      const text = `pgcm could not check the configuration, the archive and the slots: ${checkup.failure}`;
      const wayOut = 'if this lasts, see the log of PostgreSQL';
      return [(checkup.runsPostgres ? finding : notice)('not-checked', node.name, text, wayOut)];
    }
    const denied = checkup.server?.denied ?? [];
    if (denied.length === 0) return [];
    const text = `pgcm's role may not read ${denied.join(', ')}, so errors in the configuration files can go unnoticed`;
    const wayOut = 'see "Rights for the checks" in docs/reference/findings.md';
    return [notice('not-checked', node.name, text, wayOut)];
  });
}
