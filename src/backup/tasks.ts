import { join } from 'node:path';
import { NO_ARCHIVE, type BackupStore } from '../domain/backup.js';
import { requireRecord, type EntitlementStore } from '../domain/entitlement.js';
import { PgcmError } from '../domain/errors.js';
import type { Operation, TaskKind } from '../domain/operation.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { configuredValue } from '../postgres/server/start-settings.js';
import { removeTree } from '../util/folders.js';
import type { MemberData } from './member-data.js';
import { PgBackRest } from './pgbackrest.js';
import type { OnProgress } from './recover.js';
import { RestoreTasks } from './restore-tasks.js';

export interface TaskParts {
  readonly store: Pick<BackupStore, 'repository'>;
  readonly record: Pick<EntitlementStore, 'read' | 'write'>;
}

/** A member's part in `pgcm backup setup` and `pgcm restore`. Each task can be repeated after a crash. */
export class Tasks {
  readonly #options: ServerOptions;
  readonly #data: MemberData;
  readonly #parts: TaskParts;
  readonly #restore: RestoreTasks;

  constructor(options: ServerOptions, data: MemberData, parts: TaskParts) {
    this.#options = options;
    this.#data = data;
    this.#parts = parts;
    this.#restore = new RestoreTasks(options, data, parts.record);
  }

  /** @throws PgcmError with the problem for the answer */
  async carryOut(
    kind: TaskKind,
    operation: Operation,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    if (kind === 'prepare') return this.#restore.prepare(operation, onProgress, signal);
    await this.#carryOut(kind, operation, signal);
    return [];
  }

  #carryOut(kind: Exclude<TaskKind, 'prepare'>, operation: Operation, signal: AbortSignal): Promise<void> {
    switch (kind) {
      case 'write-probe':
        return this.#withProposed(operation, signal, (tool) => this.#writeProbe(tool, operation, signal));
      case 'read-probes':
        return this.#withProposed(operation, signal, (tool) => this.#readProbes(tool, operation, signal));
      case 'end-probe':
        return this.#withProposed(operation, signal, (tool) => this.#endProbe(tool, operation, signal));
      case 'swap':
        return this.#restore.swap(operation, signal);
      case 'discard':
        return this.#data.dropKept();
    }
  }

  /** The member's own configuration stays as it is until the spec has the new repository. */
  async #withProposed(
    { proposal }: Operation,
    signal: AbortSignal,
    use: (tool: PgBackRest) => Promise<void>,
  ): Promise<void> {
    const { repository = '', keep = '' } = proposal?.backup ?? {};
    const folder = join(this.#options.stateDirectory, 'proposed-repository');
    const tool = new PgBackRest(this.#options, folder);
    try {
      await tool.configure(await this.#parts.store.repository(repository, signal), { keep });
      await use(tool);
    } finally {
      await removeTree(folder);
    }
  }

  async #writeProbe(tool: PgBackRest, { id, flags }: Operation, signal: AbortSignal): Promise<void> {
    const options = this.#options;
    const { database } = await tool.inventory(signal);
    const { system } = requireRecord(await this.#parts.record.read(signal)).record;
    if (database !== undefined && database.system !== system) {
      throw new PgcmError(
        'refused',
        'the repository has the backups of another cluster. Choose another folder or path',
      );
    }
    const commands = await Promise.all(
      ['archive_command', 'archive_library'].map((name) => configuredValue(options, name, signal)),
    );
    const isOwn = (command = ''): boolean =>
      ['', NO_ARCHIVE].includes(command) || command.includes('--stanza=pgcm archive-push');
    if (!commands.every(isOwn) && !flags.includes('force')) {
      throw new PgcmError(
        'refused',
        'PostgreSQL has a WAL archive already, which would get no more files. To accept this, add --force',
      );
    }
    if ((commands[1] ?? '') !== '')
      throw new PgcmError(
        'refused',
        'archive_library is set, and would override pgBackRest. Remove it first',
      );
    await tool.put(probeName(id, options.member), signal);
  }

  async #readProbes(tool: PgBackRest, { id, todo }: Operation, signal: AbortSignal): Promise<void> {
    const files = await tool.list('', signal);
    const unseen = todo.filter((member) => !files.has(probeName(id, member)));
    if (unseen.length === 0) return;
    throw new PgcmError(
      'refused',
      `the test file of ${unseen.join(' and of ')} is not there. The repository must be shared by all members`,
    );
  }

  async #endProbe(tool: PgBackRest, { id, to }: Operation, signal: AbortSignal): Promise<void> {
    const { member } = this.#options;
    await tool.remove(probeName(id, member), signal);
    if (to === member) await tool.createStanza(signal);
  }
}

const probeName = (operation: string, member: string): string => `pgcm-probe-${operation}-${member}`;
