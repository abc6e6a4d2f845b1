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

/** Puts the settings for a new database host into the spec, before its PostgreSQL first starts. */

export interface SizedHost {
  readonly name: string;
  readonly size: HostSize;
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

export function describeFirstSettings({ name, size }: SizedHost): string {
  const lines = assignments(settingsFor(size)).map((line) => `  ${line}\n`);
  return `${name} has ${describeSize(size)}. PostgreSQL gets these settings:\n${lines.join('')}To change one, run: pgcm config set NAME=VALUE\n`;
}

/** Writes the spec directly, which is safe only before the cluster exists. */
export async function storeFirstSettings(
  etcd: Etcd,
  { name, size }: SizedHost,
  signal: AbortSignal,
): Promise<void> {
  const spec = { ...EMPTY_SPEC, revision: 1, settings: settingsFor(size) };
  const version = { at: new Date().toISOString(), by: `root@${name}`, summary: 'init', spec };
  await new EtcdJournal(etcd).addVersion(version, signal);
  await new EtcdBackupStore(etcd).putFirstSpec(spec, signal);
}

/**
 * Gives a joining host values of its own if it is too small for those of the cluster.
 * @returns a line for the administrator, or '' if the host needs none
 */
export async function fitSettings(
  etcd: Etcd,
  { name, size }: SizedHost,
  log: Log,
  signal: AbortSignal,
): Promise<string> {
  const store = new EtcdCoordinationStore(etcd, reading, log);
  let asked: Operation | undefined;
  let need = '';
  const fits = async (): Promise<boolean> => {
    const { spec = EMPTY_SPEC, reports, operations = [] } = await store.read(signal);
    const usual = largestOf(reports.flatMap((one) => one.size ?? []));
    const lowered = loweredFor(configurationOf(spec, name).settings, size, usual);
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
