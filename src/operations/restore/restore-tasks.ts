import { requireRecord, type EntitlementStore } from '../../domain/replication/entitlement.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { targetFrom } from '../../domain/backup/restore-target.js';
import type { DataControlFile } from '../../adapters/postgres/data/control-file.js';
import { sideFolder } from '../../adapters/postgres/disk/side-folders.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { retry } from '../../util/time/retry.js';
import { logicalLosses } from './logical.js';
import type { ClusterRestore, MemberData } from './member-data.js';
import type { OperationOf } from '../../domain/operations/operation.js';
import { keepRoles } from './logins/keep-roles.js';
import { requireWholeWal } from './logins/kept-wal.js';
import {
  forUndoOf,
  lastCommitOf,
  ownRoleReader,
  presentRoles,
  type PresentRoles,
} from './logins/present-roles.js';
import { describeRoles, fitted, RoleNotes } from './logins/role-notes.js';
import { prepareRefresh } from './refresh.js';
import type { OnProgress } from '../../util/tasks/progress.js';

/** With this target, a restore returns to the data that the operation with the following id has kept. */
const UNDO = 'undo:';

/** What a member needs for its part in `pgcm restore`. Each task can be repeated after a crash. */
export interface RestoreParts {
  readonly options: ServerOptions;
  readonly data: MemberData;
  readonly record: Pick<EntitlementStore, 'read' | 'write'>;
}

/** @returns warnings */
export async function prepareRestore(
  { options, data, record: store }: RestoreParts,
  operation: OperationOf<'restore'>,
  onProgress: OnProgress,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { id, action, target = '', isDryRun, isForced } = operation;
  const { record } = requireRecord(await store.read(signal));
  if (action === 'refresh')
    return prepareRefresh(
      options,
      { id, target: targetFrom(target), record, isForced, isDryRun },
      onProgress,
      signal,
    );
  const losses = await logicalLosses(options, action === 'undo', signal);
  // Kept data stays as a cancelled undo has left it, so the next undo needs the same notes.
  const notes = new RoleNotes(options, action === 'undo' ? target : id);
  const onReplayed: ClusterRestore['onReplayed'] = async (server, on) =>
    notes.begin(await lastCommitOf(server, on));
  const restore =
    action === 'undo' ? undefined : { id, target: targetFrom(target), record, isForced, onReplayed };
  const folder = await sourceOf(options, operation);
  const isEntitled = async (): Promise<boolean> =>
    requireRecord(await store.read(signal)).record.entitled.has(options.member);
  const readOwn = ownRoleReader(options, () => isEntitled().catch(() => false), signal);
  const read = async (): Promise<PresentRoles> => {
    const { lastCommitAt } = await notes.read();
    const lastCommit = lastCommitAt === undefined ? undefined : new Date(lastCommitAt);
    const question = { target: restore?.target, lastCommit, isForced };
    const present = await presentRoles(options, await readOwn(), question, signal);
    return restore === undefined ? forUndoOf(undoneId(target), present) : present;
  };
  // This fails now rather than after hours.
  const { warnings } = await read();
  if (isDryRun) {
    await (restore ? data.examine(restore, signal) : data.requireFitting(folder, record.system, signal));
    return [...warnings, ...losses];
  }
  if (restore === undefined) await data.prove(folder, record.system, signal);
  const prepared = restore === undefined ? [] : await data.prepare(restore, onProgress, signal);
  onProgress("keeping today's passwords and logins");
  try {
    const check = restore === undefined ? () => requireWholeWal(options, folder, signal) : undefined;
    const ofRoles = await keepRoles(
      options,
      { id, folder, scope: 'roles', isForced, notes, read, check },
      signal,
    );
    return await fitted(
      options,
      [...ofRoles, ...describeRoles(...(await notes.read()).differences)],
      [...losses, ...prepared],
    );
  } catch (error) {
    // A stop of pgcm aborts this too, and its next start goes on with the prepared data.
    if (restore !== undefined && !signal.aborted) await data.dropPrepared();
    throw error;
  }
}

/**
 * The record comes first: from then on, only this member may be promoted, with whichever data it has. In the other
 * order, a member that is still entitled could have restored data, and so lack acknowledged commits.
 */
export async function swapRestored(
  { options, data, record: store }: RestoreParts,
  operation: OperationOf<'restore'>,
  signal: AbortSignal,
): Promise<void> {
  const insist = <T>(work: () => Promise<T>): Promise<T> =>
    retry(work, { min: 100, max: 2_000 }, signal, (error) => !hasCode(error, 'refused'));
  const { record } = await insist(async () => requireRecord(await store.read(signal)));
  const commit = (control: DataControlFile): Promise<void> =>
    insist(() => writeRecord(store, options.member, operation.action === 'undo', control, signal));
  await data.swap({ id: operation.id, record }, await sourceOf(options, operation), commit, signal);
}

async function writeRecord(
  store: RestoreParts['record'],
  member: string,
  isUndo: boolean,
  control: DataControlFile,
  signal: AbortSignal,
): Promise<void> {
  const { record, revision } = requireRecord(await store.read(signal));
  if (!isUndo && record.highest > control.timeline) {
    throw new PgcmError('refused', 'the primary has changed too often during the restore. Try again');
  }
  const timeline = isUndo ? record.highest + 1 : control.timeline;
  const entitled = new Map([[member, control.checkpoint]]);
  const next = {
    ...record,
    counter: record.counter + 1,
    primary: member,
    timeline,
    highest: timeline,
    adopted: timeline,
    claim: undefined,
    entitled,
  };
  const { kind } = await store.write(next, revision, signal);
  if (kind !== 'made') throw new PgcmError('conflict', 'etcd has not confirmed the new record');
}

function sourceOf(options: ServerOptions, { action, target = '' }: OperationOf<'restore'>): Promise<string> {
  return sideFolder(options, action === 'undo' ? `kept-${undoneId(target)}` : 'restore');
}

const undoneId = (target: string): string => target.slice(UNDO.length).replace(/\W/g, '');
