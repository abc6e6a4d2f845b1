import { randomBytes } from 'node:crypto';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdCoordinationStore } from '../../adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdBackupStore } from '../../adapters/etcd/stores/operations/backup-store.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import { describeSize, hostSize } from '../../adapters/postgres/settings/host-size.js';
import { PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import { newOperation, running, type Operation } from '../../domain/operations/operation.js';
import {
  preloadsStatistics,
  STATISTICS_LIBRARY,
  STATISTICS_SETTINGS,
  TO_DO_WITHOUT,
} from '../../domain/operations/query-statistics.js';
import {
  assignments,
  largestOf,
  loweredFor,
  settingsFor,
  type HostSize,
} from '../../domain/operations/sizing.js';
import {
  configurationOf,
  EMPTY_SPEC,
  memberIn,
  withMember,
  type Spec,
  type Values,
} from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { insist } from '../steps.js';
import type { System } from '../system.js';
import { reading } from './etcd.js';
import { platform } from '../../util/this-platform.js';

/** Puts the settings for a new database host into the spec, before its PostgreSQL first starts. */

export interface SizedHost {
  readonly name: string;
  readonly size: HostSize;
  /** Whether pg_stat_statements is installed. Undefined if that is unknown. */
  readonly hasStatistics?: boolean;
}

const OPERATION_LIMIT: Milliseconds = 180_000;

/** PostgreSQL will run in the cgroup of pgcm-supervise, which may have a lower limit than this command. */
export async function sizeOfService(system: System, dataDirectory: string): Promise<HostSize> {
  const size = await hostSize(dataDirectory);
  const limits = await system.run('systemctl', [
    'show',
    '--value',
    '--property=MemoryMax,MemoryHigh',
    'pgcm-supervise',
  ]);
  return {
    ...size,
    memory: Math.min(size.memory, ...limits.split('\n').map((one) => Number(one) || Infinity)),
  };
}

export function hasStatistics(system: System, version: string): Promise<boolean> {
  return system.exists(`${platform.postgresRoot(version)}/lib/${STATISTICS_LIBRARY}.so`);
}

function firstSettings(host: SizedHost): Values {
  return { ...settingsFor(host.size), ...(host.hasStatistics === true ? STATISTICS_SETTINGS : {}) };
}

export function describeFirstSettings(host: SizedHost): string {
  const { name, size } = host;
  const lines = assignments(firstSettings(host)).map((line) => `  ${line}\n`);
  return `${name} has ${describeSize(size)}. PostgreSQL gets these settings:\n${lines.join('')}To change one, run: pgcm config set NAME=VALUE\n`;
}

/** Writes the spec directly, which is safe only before the cluster exists. */
export async function storeFirstSettings(etcd: Etcd, host: SizedHost, signal: AbortSignal): Promise<void> {
  const spec = { ...EMPTY_SPEC, revision: 1, settings: firstSettings(host) };
  const version = { at: new Date().toISOString(), by: `root@${host.name}`, summary: 'init', spec };
  await new EtcdJournal(etcd).addVersion(version, signal);
  await new EtcdBackupStore(etcd).putFirstSpec(spec, signal);
}

/**
 * Gives a joining host values of its own if it is too small for those of the cluster.
 * @throws PgcmError `refused` if its PostgreSQL would not start with them
 * @returns a line for the administrator, or '' if the host needs none
 */
export async function fitSettings(
  etcd: Etcd,
  { name, size, hasStatistics: hasLibrary }: SizedHost,
  log: Log,
  signal: AbortSignal,
): Promise<string> {
  const store = new EtcdCoordinationStore(etcd, reading, log);
  let asked: Operation | undefined;
  let need = '';
  const fits = async (): Promise<boolean> => {
    const { spec = EMPTY_SPEC, reports, operations = [] } = await store.read(signal);
    const usual = largestOf(reports.flatMap((one) => one.size ?? []));
    const { settings } = configurationOf(spec, name);
    // A list of its own would hide from this member every library that the cluster gets later.
    if (hasLibrary === false && preloadsStatistics(settings))
      throw new PgcmError(
        'refused',
        `the cluster preloads ${STATISTICS_LIBRARY}, which ${name} lacks, so its PostgreSQL would not start. ` +
          `Install PostgreSQL's package again on ${name}. Or, on a database host, ${TO_DO_WITHOUT}. Then join again`,
      );
    const lowered = loweredFor(settings, size, usual);
    if (Object.keys(lowered).length === 0) return true;
    need = `${name} has only ${describeSize(size)}, so it needs settings of its own: ${assignments(lowered).join(' ')}`;
    const own = operations.find(({ id }) => id === asked?.id);
    // A proposal is outdated once the spec has changed, as when two small hosts join at once.
    const isCurrent = own?.kind === 'configure' && own.proposal?.revision === spec.revision;
    if (isCurrent && own.outcome !== undefined)
      throw new PgcmError(
        'refused',
        `${need}. They were not stored: ${own.outcome.message}. Then join again`,
      );
    if (!isCurrent && running(operations) === undefined) {
      asked = requestFor(spec, name, lowered);
      await new EtcdOperationStore(etcd, '/master').request(asked, signal);
    }
    return false;
  };
  const advice = 'Join again when no operation runs. To see them, run on a database host: pgcm operations';
  await insist(`fitting PostgreSQL's settings to the size of ${name}`, OPERATION_LIMIT, fits, advice, signal);
  return need && `${need}. pgcm has stored them.\n`;
}

function requestFor(spec: Spec, member: string, lowered: Values): Operation {
  return newOperation({
    id: randomBytes(4).toString('hex'),
    kind: 'configure',
    summary: `lower settings for ${member}, which joins`,
    by: `root@${member}`,
    requestedAt: new Date().toISOString(),
    at: undefined,
    members: [],
    isDryRun: false,
    isForced: false,
    restartsFor: 'none',
    switchoverOptions: {},
    proposal: withMember(spec, member, { settings: { ...memberIn(spec, member).settings, ...lowered } }),
  });
}
