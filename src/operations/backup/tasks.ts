import type { BackupStore } from '../../domain/backup/backup.js';
import type { EntitlementStore } from '../../domain/replication/entitlement.js';
import { type Operation, type TaskKind, requireKind } from '../../domain/operations/operation.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import type { MemberData } from '../restore/member-data.js';
import { RepositoryProbe } from './probe.js';
import { RestoreTasks } from '../restore/restore-tasks.js';
import { dropKept, requireKeptPermit } from '../../adapters/postgres/data/kept-data.js';
import type { OnProgress } from '../../util/tasks/progress.js';
import { PgBackRestError } from '../../adapters/pgbackrest/errors.js';

export interface TaskParts {
  readonly store: Pick<BackupStore, 'repository'>;
  readonly record: Pick<EntitlementStore, 'read' | 'write'>;
}

/** A member's part in `pgcm backup setup` and `pgcm restore`. Each task can be repeated after a crash. */
export class Tasks {
  readonly #options: ServerOptions;
  readonly #probe: RepositoryProbe;
  readonly #restore: RestoreTasks;

  constructor(options: ServerOptions, data: MemberData, parts: TaskParts) {
    this.#options = options;
    this.#probe = new RepositoryProbe(options, parts);
    this.#restore = new RestoreTasks(options, data, parts.record);
  }

  /**
   * @returns warnings
   * @throws PgcmError with the problem for the answer
   */
  async carryOut(
    kind: TaskKind,
    operation: Operation,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    if (kind === 'prepare')
      return this.#restore.prepare(requireKind(operation, 'restore'), onProgress, signal);
    if (kind === 'swap') await this.#restore.swap(requireKind(operation, 'restore'), signal);
    else if (kind === 'discard')
      await dropKept(this.#options, requireKeptPermit(this.#options, 'restore', operation));
    else
      return this.#probe
        .carryOut(kind, requireKind(operation, 'backup-setup'), signal)
        .catch((error: unknown) => {
          // The outcome names the members itself, and shows an error that they share only once.
          throw error instanceof PgBackRestError ? error.withoutMember : error;
        });
    return [];
  }
}
