import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { decodeExactly } from '../../../util/files/editable-text.js';
import { exec } from '../../../util/exec.js';
import { LIMIT_NAMES, type DataControlFile } from '../data/control-file.js';
import type { ServerOptions } from '../options.js';
import { programOf } from './programs.js';
import { startSync } from './start-sync.js';
import { readSettings, type Settings } from '../settings/settings.js';
import { hasLogicalSlots, isCopying } from '../slots/slot-settings.js';
import { memoryWithHugePages, usableMemory } from '../../../util/memory.js';
import { exceedsMemory, sharedBuffersFor } from '../../../domain/operations/sizing.js';

/**
 * A primary ignores these settings, so they often stay in the configuration after a point-in-time restore. A standby
 * stops its replay at the target but keeps confirming commits, and its promotion discards those commits.
 */
export const RECOVERY_TARGETS = [
  'recovery_target',
  'recovery_target_lsn',
  'recovery_target_name',
  'recovery_target_time',
  'recovery_target_xid',
] as const;

/**
 * The settings with which a standby starts wherever a primary would start. They go on the command line, where they
 * last for one run of PostgreSQL. In postgresql.auto.conf, they would get into base backups, and override the settings
 * of whoever restores one.
 * @param control without it, the limits stay as they are configured
 */
export async function startSettings(
  options: ServerOptions,
  control: DataControlFile | undefined,
  signal: AbortSignal,
): Promise<Settings> {
  const configured = (name: string): Promise<string | undefined> => configuredValue(options, name, signal);
  const [version, level, buffers, ...values] = await Promise.all([
    readFile(join(options.dataDirectory, 'PG_VERSION'), 'utf8').then(Number),
    configured('wal_level'),
    affordableBuffers(options, signal),
    ...LIMIT_NAMES.map(configured),
  ]);
  // A standby refuses to start with a lower limit than the primary that wrote its WAL.
  const raised = LIMIT_NAMES.filter((name, i) => Number(values[i]) < (control?.limits[name] ?? 0));
  return {
    ...Object.fromEntries(RECOVERY_TARGETS.map((name) => [name, ''])),
    ...Object.fromEntries(raised.map((name) => [name, String(control?.limits[name])])),
    ...buffers,
    ...(control?.state.startsWith('shut down') === false && (await startSync(options))),
    ...(level === 'minimal' ? { wal_level: 'replica' } : {}),
    // PostgreSQL would refuse to start, and a copy outlasts its slot on the primary for some seconds.
    ...(level !== 'logical' && (await hasCopies(options)) ? { wal_level: 'logical' } : {}),
    // Only pgcm may promote a member, and it needs ALTER SYSTEM to let commits continue afterwards.
    ...(version < 16 ? { promote_trigger_file: '' } : {}),
    ...(version >= 17 ? { allow_alter_system: 'on' } : {}),
  };
}

/**
 * A lower shared_buffers, if the configured value is too large for the memory: it comes from a larger host, or this one
 * has shrunk. PostgreSQL would not start, or be killed once its buffers have filled.
 */
export async function affordableBuffers(options: ServerOptions, signal: AbortSignal): Promise<Settings> {
  const isTooLarge = await exceedsMemory(await memoryWithHugePages(), (name) =>
    configuredValue(options, name, signal),
  );
  return isTooLarge ? { shared_buffers: sharedBuffersFor(await usableMemory()) } : {};
}

async function hasCopies({ dataDirectory }: ServerOptions): Promise<boolean> {
  return isCopying(await readSettings(dataDirectory)) && hasLogicalSlots(dataDirectory);
}

/** Whether PostgreSQL would accept its configuration files at the next start. */
export async function isConfigurationValid(options: ServerOptions, signal: AbortSignal): Promise<boolean> {
  return (await configuredValue(options, 'wal_level', signal)) !== undefined;
}

/** The value of a setting in the configuration files. Undefined if PostgreSQL rejects these files. */
export async function configuredValue(
  options: ServerOptions,
  name: string,
  signal: AbortSignal,
  files = startArguments(options),
): Promise<string | undefined> {
  const program = await programOf(options, 'postgres');
  const args = [...files, '-C', name];
  const timeout = options.local.timeout;
  const { status, stdout } = await exec(program, args, { signal, timeout, encoding: 'latin1' });
  return status === 0 ? decodeExactly(Buffer.from(stdout, 'latin1')).trim() : undefined;
}

/** Like `configuredValue`, but without postgresql.auto.conf, which PostgreSQL looks for in its data directory. */
export function valueInMainFile(
  options: ServerOptions,
  name: string,
  signal: AbortSignal,
): Promise<string | undefined> {
  const { dataDirectory, configFile, stateDirectory } = options;
  const main = configFile || join(dataDirectory, 'postgresql.conf');
  const files = ['-D', dataDirectory, '-c', `config_file=${main}`, '-c', `data_directory=${stateDirectory}`];
  return configuredValue(options, name, signal, files);
}

/**
 * The command-line arguments for starting PostgreSQL. They name only the data directory and the configuration file.
 * Other settings belong in configuration files, because a reload cannot change a setting given on the command line.
 */
export function startArguments({ dataDirectory, configFile }: ServerOptions): readonly string[] {
  return ['-D', dataDirectory, ...(configFile === '' ? [] : ['-c', `config_file=${configFile}`])];
}
