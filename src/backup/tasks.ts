import type { BackupStore } from '../domain/backup.js';
import { requireRecord, type EntitlementStore } from '../domain/entitlement.js';
import { hasCode, PgcmError } from '../domain/errors.js';
import type { Operation, TaskKind } from '../domain/operation.js';
import { targetFrom } from '../domain/restore-target.js';
import { keptFolder, restoreFolder } from '../postgres/server/kept-data.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { markFinished } from '../postgres/server/state-files.js';
import { retry } from '../util/retry.js';
import type { MemberData } from './member-data.js';
import { Probe } from './probe.js';
import type { OnProgress } from './recover.js';

export interface TaskParts {
  readonly store: Pick<BackupStore, 'repository'>;
  readonly record: Pick<EntitlementStore, 'read' | 'write'>;
}

/** With this target, a restore returns to the data that the operation with the following id has kept. */
const UNDO = 'undo:';

/** A member's part in `pgcm backup setup` and `pgcm restore`. Each task can be repeated after a crash. */
export class Tasks {
  readonly #options: ServerOptions;
  readonly #data: MemberData;
  readonly #parts: TaskParts;

  constructor(options: ServerOptions, data: MemberData, parts: TaskParts) {
    this.#options = options;
    this.#data = data;
    this.#parts = parts;
  }

  /** @throws PgcmError with the problem for the answer */
  carryOut(kind: TaskKind, operation: Operation, onProgress: OnProgress, signal: AbortSignal): Promise<void> {
    switch (kind) {
      case 'write-probe':
      case 'read-probes':
      case 'end-probe':
        return new Probe(this.#options, this.#parts).carryOut(kind, operation, signal);
      case 'prepare':
        return this.#prepare(operation, onProgress, signal);
      case 'swap':
        return this.#swap(operation, signal);
      case 'discard':
        return this.#data.dropKept();
    }
  }

  async #prepare(operation: Operation, onProgress: OnProgress, signal: AbortSignal): Promise<void> {
    const { id, target = '', flags } = operation;
    if (target.startsWith(UNDO)) {
      const folder = await this.#source(operation);
      if ((await this.#data.control(folder, signal)) === undefined)
        throw new PgcmError('refused', `${folder} does not exist`);
    } else if (flags.includes('dry-run')) await this.#data.examine(targetFrom(target), signal);
    else {
      const { highest } = requireRecord(await this.#parts.record.read(signal)).record;
      await this.#data.prepare(id, targetFrom(target), highest, onProgress, signal);
    }
  }

  /**
   * The record comes first: from then on, only this member may be promoted, with whichever data it has. In the other
   * order, a member that is still entitled could have restored data, and so lack acknowledged commits.
   */
  async #swap(operation: Operation, signal: AbortSignal): Promise<void> {
    const options = this.#options;
    const folder = await this.#source(operation);
    const control = await this.#data.control(folder, signal);
    if (control === undefined) return markFinished(options);
    const { record: store } = this.#parts;
    const commit = async (): Promise<void> => {
      const { record, revision } = requireRecord(await store.read(signal));
      const isUndo = operation.target?.startsWith(UNDO) === true;
      if (!isUndo && record.highest > control.timeline) {
        throw new PgcmError('refused', 'the primary has changed too often during the restore. Try again');
      }
      const timeline = isUndo ? record.highest + 1 : control.timeline;
      const entitled = new Map([[options.member, control.checkpoint]]);
      const next = {
        ...record,
        counter: record.counter + 1,
        primary: options.member,
        timeline,
        highest: timeline,
        claim: undefined,
        entitled,
      };
      const { kind } = await store.write(next, revision, signal);
      if (kind !== 'made') throw new PgcmError('conflict', 'etcd has not confirmed the new record');
    };
    await retry(commit, { min: 100, max: 2_000 }, signal, (error) => !hasCode(error, 'refused'));
    await this.#data.swap(operation.id, folder, new AbortController().signal);
  }

  #source({ target = '' }: Operation): Promise<string> {
    return target.startsWith(UNDO)
      ? keptFolder(this.#options, target.slice(UNDO.length).replace(/\W/g, ''))
      : restoreFolder(this.#options);
  }
}
