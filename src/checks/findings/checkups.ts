import type { ArchiveQueue, Disk, ServerCheckup } from '../../domain/checks/checkup.js';
import type { Milliseconds } from '../../domain/time.js';
import type { NodeFacts } from '../node-facts.js';
import { addressOf, checkupOf, primaryNode, reportOf, valueOf, type Facts } from '../observe.js';
import { slotFindings } from '../slots.js';
import { memberIn } from '../../domain/operations/spec.js';
import { unevenSettings } from './server/settings.js';
import { supplyFindings } from './server/supplies.js';
import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { checkups } from '../../domain/problems/findings/checkups.js';
import { configuration } from '../../domain/problems/findings/settings.js';
import { foreign } from '../../domain/problems/problem.js';

/** Judges the checkup and the report of each member. */
export function checkupFindings(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) => {
    const checkup = checkupOf(node);
    return [
      ...unfit(node, facts),
      ...(checkup?.server === undefined ? [] : ofServer(checkup.server, node, facts)),
      ...slotFindings(node, facts),
      ...readOnlyStandby(node, facts),
      ...lag(node, facts),
      ...fullDisks(node.name, checkup?.disks ?? []),
      ...supplyFindings(node),
      ...spool(node.name, checkup?.spool),
    ];
  });
}

function* unfit({ name }: NodeFacts, facts: Facts): Generator<Finding> {
  const why = reportOf(facts, name)?.unfit;
  if (why === undefined || primaryNode(facts)?.name === name) return;
  yield checkups('could-not-take-over', name, { why });
}

function* readOnlyStandby(node: NodeFacts, facts: Facts): Generator<Finding> {
  const isStandby = valueOf(node.inspection)?.postgres?.inRecovery === true;
  if (!isStandby || checkupOf(node)?.server?.readOnly !== true) return;
  // A member whose PostgreSQL pgcm runs also reports this itself, as `unfit`, but a moment later.
  if (reportOf(facts, node.name)?.unfit !== undefined) return;
  const isInSpec = valueOf(facts.coordination)?.spec?.settings['default_transaction_read_only'] !== undefined;
  yield configuration('standby-read-only', node.name, { isInSpec });
}

function* ofServer(server: ServerCheckup, node: NodeFacts, facts: Facts): Generator<Finding> {
  const { name } = node;
  for (const { message, ...place } of server.configErrors) {
    const found = configuration('config-file-error', name, { ...place, error: foreign(message) });
    yield place.prevents === 'none' ? asNotice(found) : found;
  }
  yield* pendingRestart(server, node, facts);
  if (server.replayPaused) yield checkups('replay-is-paused', name);
  yield* archive(name, server.archive);
  const pages = server.missingHugePages;
  if (pages > 0) yield configuration('huge-pages-missing', name, { pages });
}

function* pendingRestart(server: ServerCheckup, node: NodeFacts, facts: Facts): Generator<Finding> {
  if (server.pendingRestart.length === 0) return;
  const isNative = reportOf(facts, node.name)?.obeys === true;
  const isResting = memberIn(valueOf(facts.coordination)?.spec, node.name).maintenance;
  const uneven = unevenSettings(facts);
  const runsPostgres = checkupOf(node)?.runsPostgres === true;
  const held = server.pendingRestart.flatMap((one) => (one.overridden && runsPostgres ? one.name : []));
  const settings = server.pendingRestart.flatMap((one) =>
    one.overridden || uneven.includes(one.name) ? [] : one.name,
  );
  if (settings.length > 0)
    yield configuration('setting-needs-restart', node.name, { settings, isNative, runsPostgres, isResting });
  if (held.includes('shared_buffers')) yield configuration('shared-buffers-reduced', node.name, { isNative });
  const raised = held.filter((name) => name !== 'shared_buffers');
  if (raised.length > 0)
    yield configuration('setting-held-for-standby', node.name, { settings: raised, isNative });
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
  return behind > FAR_BEHIND ? [asNotice(checkups('standby-far-behind', node.name, { bytes: behind }))] : [];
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
  const found = checkups('replay-backlog', name, { bytes: replay.backlog, delay: replay.delay });
  yield isLarge && replay.delay >= LONG_DELAY ? found : asNotice(found);
}

/** Whether a promotion of this standby would first have to replay more than `limit` bytes of WAL that is not fresh. */
export function isSlowToPromote(facts: Facts, name: string, limit: number): boolean {
  const replay = checkupOf(primaryNode(facts))?.server?.replays.find((one) => one.name === name);
  return replay !== undefined && replay.backlog > limit && replay.delay >= NOTABLE_DELAY;
}

/** The rule of the alert PgcmDiskFull. */
const LOW = { share: 0.1, bytes: Infinity };
/** Both limits must be reached: a twentieth of a large disk is still enough for a switchover. */
const CRITICAL = { share: 0.05, bytes: 1_024 * MEGABYTE };
/** Four WAL files. */
const LEAST_FREE = 64 * MEGABYTE;

function fullDisks(member: string, disks: readonly Disk[]): readonly Finding[] {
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
    const found = checkups('disk-nearly-full', member, { path, free, size });
    return [isBelow(CRITICAL) ? found : asNotice(found)];
  });
}

/** A working archive takes a file within seconds. */
const SLOW_ARCHIVE: Milliseconds = 15_000;
const LONG_QUEUE = 8;

function* archive(member: string, queue: ArchiveQueue | undefined): Generator<Finding> {
  if (queue === undefined || queue.files === 0) return;
  const { files, age, error } = queue;
  if (error !== undefined)
    yield checkups('archive-command-fails', member, { files, age, error: foreign(error) });
  else if (age >= SLOW_ARCHIVE || files >= LONG_QUEUE)
    yield checkups('archive-is-slow', member, { files, age });
}

function* spool(member: string, queue: ArchiveQueue | undefined): Generator<Finding> {
  if (queue === undefined || queue.files === 0) return;
  const { files, age, error } = queue;
  if (error === undefined) yield checkups('spool-waits', member, { files, age });
  else yield checkups('spool-fails', member, { files, age, error: foreign(error) });
}

/** Reports the members whose configuration pgcm could not check. */
export function uncheckedFindings({ nodes }: Facts): readonly Finding[] {
  return nodes.flatMap((node): readonly Finding[] => {
    const [checkup, postgres] = [checkupOf(node), valueOf(node.inspection)?.postgres];
    // If PostgreSQL does not answer at all, or shuts pgcm out, another finding says so.
    if (checkup === undefined || postgres === undefined || postgres.accessCause !== undefined) return [];
    if (checkup.failure !== undefined) {
      const found = checkups('checkup-failed', node.name, { error: foreign(checkup.failure) });
      return [checkup.runsPostgres ? found : asNotice(found)];
    }
    const denied = checkup.server?.denied ?? [];
    return denied.length === 0 ? [] : [asNotice(checkups('checkup-denied', node.name, { denied }))];
  });
}
