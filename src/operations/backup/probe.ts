import { NO_ARCHIVE, type BackupStore, CLONE_SETTING } from '../../domain/backup/backup.js';
import { requireRecord, type EntitlementStore } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import { whyNoSandbox } from '../../adapters/postgres/disk/sandbox.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { configuredValue } from '../../adapters/postgres/process/start-settings.js';
import { removeTree } from '../../util/files/folders.js';
import { isOwnArchiveCommand, PgBackRest, type OwnFileName } from '../../adapters/pgbackrest/pgbackrest.js';
import { statePath } from '../../util/files/state-paths.js';
import type { OperationOf } from '../../domain/operations/operation.js';

interface ProbeParts {
  readonly store: Pick<BackupStore, 'repository'>;
  readonly record: Pick<EntitlementStore, 'read'>;
}

/** A member's part in `pgcm backup setup`: it proves that it can use the proposed repository and options. */
export class RepositoryProbe {
  readonly #options: ServerOptions;
  readonly #parts: ProbeParts;

  constructor(options: ServerOptions, parts: ProbeParts) {
    this.#options = options;
    this.#parts = parts;
  }

  /** The member's own configuration stays as it is until the spec has the new repository. @returns warnings */
  async carryOut(
    kind: 'write-probe' | 'read-probes' | 'end-probe',
    operation: OperationOf<'backup-setup'>,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const { repository = '', keep = '', toolOptions } = operation.proposal?.backup ?? {};
    const folder = statePath(this.#options.stateDirectory, 'proposed-repository');
    const tool = new PgBackRest(this.#options, folder);
    try {
      await tool.configure(await this.#parts.store.repository(repository, signal), { keep, toolOptions });
      if (kind === 'write-probe') await this.#writeProbe(tool, operation, signal);
      else if (kind === 'read-probes') await this.#readProbes(tool, operation, signal);
      else await this.#endProbe(tool, operation, signal);
    } finally {
      await removeTree(folder);
    }
    // No refusal: backups that only another host can restore are better than none.
    const why = kind === 'write-probe' ? await whyNoSandbox(signal) : undefined;
    return why === undefined ? [] : [`no backup can be verified or restored there, because ${why}`];
  }

  /** Whose backups the repository has. `former` is this cluster before a major upgrade. */
  async #owner(tool: PgBackRest, signal: AbortSignal): Promise<'nobody' | 'present' | 'former'> {
    const { database } = await tool.inventory(signal);
    const { system, formerSystems = [] } = requireRecord(await this.#parts.record.read(signal)).record;
    if (database === undefined) return 'nobody';
    if (database.system === system) return 'present';
    if (formerSystems.includes(database.system)) return 'former';
    throw new PgcmError(
      'refused',
      'the repository has the backups of another cluster. Choose another directory or path',
    );
  }

  async #writeProbe(
    tool: PgBackRest,
    { id, isForced, proposal }: OperationOf<'backup-setup'>,
    signal: AbortSignal,
  ): Promise<void> {
    const options = this.#options;
    if (proposal?.backup?.toolOptions !== undefined) await tool.checkOptions(signal);
    const owner = await this.#owner(tool, signal);
    const isClone = proposal?.settings[CLONE_SETTING] !== undefined;
    if (isClone && owner !== 'nobody' && (await tool.place()) !== (await new PgBackRest(options).place()))
      throw new PgcmError(
        'refused',
        'this cluster is a clone, and the backups there may be those of its source. Choose an empty directory or path',
      );
    const commands = await Promise.all(
      ['archive_command', 'archive_library'].map((name) => configuredValue(options, name, signal)),
    );
    const isOwn = (command = ''): boolean =>
      ['', NO_ARCHIVE].includes(command) || isOwnArchiveCommand(command);
    if (!commands.every(isOwn) && !isForced) {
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
    // An empty file fits on a disk that this cluster has filled, and that only an expiry can relieve.
    await tool.put(probeName(id, options.member), owner === 'nobody' ? 'pgcm\n' : '', signal);
  }

  async #readProbes(
    tool: PgBackRest,
    { id, todo }: OperationOf<'backup-setup'>,
    signal: AbortSignal,
  ): Promise<void> {
    const files = await tool.list('', signal);
    const unseen = todo.filter((member) => !files.has(probeName(id, member)));
    if (unseen.length === 0) return;
    throw new PgcmError(
      'refused',
      `the test file of ${unseen.join(' and of ')} is not there. The repository must be shared by all members`,
    );
  }

  async #endProbe(
    tool: PgBackRest,
    { id, to }: OperationOf<'backup-setup'>,
    signal: AbortSignal,
  ): Promise<void> {
    const { member } = this.#options;
    await tool.remove(probeName(id, member), signal);
    if (to !== member) return;
    if ((await this.#owner(tool, signal)) === 'former') await tool.upgradeStanza(signal);
    else await tool.createStanza(signal);
  }
}

const probeName = (operation: string, member: string): OwnFileName => `pgcm-probe-${operation}-${member}`;
