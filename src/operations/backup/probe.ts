import { NO_ARCHIVE, type BackupStore, CLONE_SETTING } from '../../domain/backup/backup.js';
import { requireRecord, type EntitlementStore } from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import { whyNoSandbox } from '../../adapters/postgres/disk/sandbox.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { configuredValue } from '../../adapters/postgres/process/start-settings.js';
import {
  isOwnArchiveCommand,
  PgBackRest,
  type OwnFileName,
  withProposed,
} from '../../adapters/pgbackrest/pgbackrest.js';
import { PgBackRestError } from '../../adapters/pgbackrest/errors.js';
import type { OperationOf } from '../../domain/operations/operation.js';

export interface ProbeParts {
  readonly options: ServerOptions;
  readonly store: Pick<BackupStore, 'repository'>;
  readonly record: Pick<EntitlementStore, 'read'>;
}

interface Probe extends ProbeParts {
  readonly tool: PgBackRest;
  readonly operation: OperationOf<'backup-setup'>;
  readonly signal: AbortSignal;
}

const STEPS = { 'write-probe': writeProbe, 'read-probes': readProbes, 'end-probe': endProbe };

/**
 * A member's part in `pgcm backup setup`: it proves that it can use the proposed repository and options. Its own
 * configuration stays as it is until the spec has the new repository.
 * @returns warnings
 */
export async function probeRepository(
  parts: ProbeParts,
  kind: keyof typeof STEPS,
  operation: OperationOf<'backup-setup'>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const { repository = '', keep = '', toolOptions } = operation.proposal?.backup ?? {};
  await withProposed(parts.options, async (tool) => {
    await tool.configure(await parts.store.repository(repository, signal), { keep, toolOptions });
    await STEPS[kind]({ ...parts, tool, operation, signal });
  });
  // No refusal: backups that only another host can restore are better than none.
  const why = kind === 'write-probe' ? await whyNoSandbox(signal) : undefined;
  return why === undefined ? [] : [`no backup can be verified or restored there, because ${why}`];
}

/** Whose backups the repository has. `former` is this cluster before a major upgrade. */
async function ownerOf({ tool, record, signal }: Probe): Promise<'nobody' | 'present' | 'former'> {
  const { database } = await tool.inventory(signal);
  const { system, formerSystems = [] } = requireRecord(await record.read(signal)).record;
  if (database === undefined) return 'nobody';
  if (database.system === system) return 'present';
  if (formerSystems.includes(database.system)) return 'former';
  throw new PgcmError(
    'refused',
    'the repository has the backups of another cluster. Choose another directory or path',
  );
}

async function writeProbe(probe: Probe): Promise<void> {
  const { options, tool, operation, signal } = probe;
  const { id, isForced, proposal } = operation;
  if (proposal?.backup?.toolOptions !== undefined) await tool.checkOptions(signal);
  const owner = await ownerOf(probe).catch((error: unknown) => {
    if (!(error instanceof PgBackRestError) || !error.isUndecryptable) throw error;
    throw new PgcmError(
      'refused',
      'the repository has files that this passphrase does not open. Give theirs with --passphrase-file (cipher-pass in their kit), add --encrypt=false if they have none, or choose an empty directory or path',
    );
  });
  const isClone = proposal?.settings[CLONE_SETTING] !== undefined;
  if (isClone && owner !== 'nobody' && (await tool.place()) !== (await new PgBackRest(options).place()))
    throw new PgcmError(
      'refused',
      'this cluster is a clone, and the backups there may be those of its source. Choose an empty directory or path',
    );
  const commands = await Promise.all(
    ['archive_command', 'archive_library'].map((name) => configuredValue(options, name, signal)),
  );
  const isOwn = (command = ''): boolean => ['', NO_ARCHIVE].includes(command) || isOwnArchiveCommand(command);
  if (!commands.every(isOwn) && !isForced) {
    throw new PgcmError(
      'refused',
      'PostgreSQL has a WAL archive already, which would get no more files. To accept this, add --force',
    );
  }
  if ((commands[1] ?? '') !== '')
    throw new PgcmError('refused', 'archive_library is set, and would override pgBackRest. Remove it first');
  // An empty file fits on a disk that this cluster has filled, and that only an expiry can relieve.
  await tool.put(probeName(id, options.member), owner === 'nobody' ? 'pgcm\n' : '', signal);
}

async function readProbes({ tool, operation, signal }: Probe): Promise<void> {
  const files = await tool.list('', signal);
  const unseen = operation.todo.filter((member) => !files.has(probeName(operation.id, member)));
  if (unseen.length === 0) return;
  throw new PgcmError(
    'refused',
    `the test file of ${unseen.join(' and of ')} is not there. The repository must be shared by all members`,
  );
}

async function endProbe(probe: Probe): Promise<void> {
  const { options, tool, operation, signal } = probe;
  await tool.remove(probeName(operation.id, options.member), signal);
  if (operation.to !== options.member) return;
  if ((await ownerOf(probe)) === 'former') await tool.upgradeStanza(signal);
  else await tool.createStanza(signal);
}

const probeName = (operation: string, member: string): OwnFileName => `pgcm-probe-${operation}-${member}`;
