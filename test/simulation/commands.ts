// `pgcm create`, `pgcm failover` and the request of an operation, with fake adapters.
import { randomBytes, randomUUID } from 'node:crypto';
import { wireSwitchover, withFastPolls } from '../../src/cli/switchover/wiring.js';
import { apiEndpoints, coordinationStore, entitlementStore, etcdOptions } from '../../src/daemons/parts.js';
import type { Config } from '../../src/config/options.js';
import type { Log } from '../../src/domain/log.js';
import {
  NO_REPORT,
  type SwitchoverJob,
  idInAttempt,
  type SwitchoverResult,
} from '../../src/domain/operations/operation.js';
import { EMPTY_SPEC, type Spec } from '../../src/domain/operations/spec.js';
import type { SwitchoverPlan, SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { EtcdHistoryStore } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import { EtcdLockView } from '../../src/adapters/etcd/stores/switchover/lock-view.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { createCluster } from '../../src/member/act/create.js';
import { resultOf, resultOfAttempt } from '../../src/operations/switchover/attempt-of-operation.js';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import { dryRun } from '../../src/operations/switchover/dry-run.js';
import { switchoverSteps } from '../../src/operations/switchover/switchover.js';
import { holdPause } from '../../src/operations/switchover/upgrade-pause.js';
import { PAUSE_GRACE, type OperationPause, type PauseState } from '../../src/domain/operations/upgrade.js';
import { switchOverOrBack } from '../../src/operations/switchover/way-back.js';
import { nodeApi } from './fakes/api.js';
import { connectEtcd } from './fakes/etcd-client.js';
import { FakeServer, type Installation } from './fakes/postgres-server.js';
import { absent } from './left-out.js';
import { logOf } from './world/unit.js';
import type { Process } from './world/world.js';
import type { StoredOperation } from '../../src/adapters/etcd/stores/operations/operation-format.js';
import { operationOf } from '../support/operations.js';

/** What a command has when it starts. */
export interface Started {
  readonly config: Config;
  readonly process: Process;
  readonly etcd: Etcd;
  readonly log: Log;
  readonly signal: AbortSignal;
}

export function started(config: Config, process: Process, signal: AbortSignal): Started {
  const log = logOf(process);
  return {
    config,
    process,
    log,
    signal,
    etcd: connectEtcd(process.world, etcdOptions(config, undefined), log),
  };
}

export async function create(
  { config, process, etcd, log, signal }: Started,
  own: Installation,
): Promise<void> {
  const login = { world: process.world, address: own.host.address, timeout: config['postgres-timeout'].span };
  const options = {
    ...{ member: own.host.name, dataDirectory: '/data', server: new FakeServer(own, login) },
    store: entitlementStore(etcd, config, log),
    coordination: await coordinationStore(etcd, config, log).read(signal),
    local: absent('the takeover of a running server'),
    say: (text: string) => process.note(text),
  };
  await createCluster(options, signal);
}

export async function switchOver(
  command: Started,
  to: string,
  id: string = randomUUID(),
): Promise<SwitchoverReport> {
  command.process.note(`begins switchover ${id}`);
  const interruption = { signal: command.signal, of: () => ({ name: 'SIGINT', status: 130 }) };
  return switchOverOrBack(await contextOf(command, to, id), interruption, switchoverSteps);
}

export async function planSwitchover(command: Started, to: string): Promise<SwitchoverPlan> {
  return dryRun(await contextOf(command, to, randomUUID()), switchoverSteps, command.signal);
}

/** The process that the planner starts to move the primary. */
export async function moveForOperation(
  command: Started,
  { kind, to, attempt = '' }: Extract<SwitchoverJob, { kind: 'move' | 'result' }>,
): Promise<SwitchoverResult> {
  const { config, etcd, signal } = command;
  const lockView = new EtcdLockView(etcd, config['etcd-postgres-master-key']);
  const begin = (): Promise<SwitchoverReport> =>
    switchOver(command, to, idInAttempt(attempt, randomUUID().slice(0, 8)));
  const sources = { lockView, history: new EtcdHistoryStore(etcd) };
  const report = await resultOfAttempt(sources, attempt, kind === 'move' ? begin : undefined, signal);
  return report === undefined ? NO_REPORT : resultOf(report);
}

/** The process that holds the clients while the primary restarts in place. */
export async function pauseForOperation(
  command: Started,
  { id, limit }: OperationPause,
  onPaused: () => void,
): Promise<PauseState> {
  const { etcd, log, signal } = command;
  const config = { ...command.config, 'for-upgrade': id, 'pause-expiry': limit + PAUSE_GRACE };
  const context = await contextOf({ ...command, config }, '', randomUUID());
  const coordination = coordinationStore(etcd, withFastPolls(config), log);
  return holdPause(context, { id, coordination }, onPaused, signal);
}

async function contextOf(command: Started, to: string, id: string): Promise<SwitchoverContext> {
  const { config, process, etcd, log, signal } = command;
  const endpoints = await apiEndpoints(config, etcd, log, signal);
  const apis = endpoints.map((endpoint) => nodeApi(process.world, endpoint));
  return wireSwitchover({ ...config, to }, { etcd, apis, log, ofCaller: [] }, { id, pid: 1 });
}

export type Wish = Pick<StoredOperation, 'kind' | 'summary' | 'flags'> & {
  readonly change?: (spec: Spec) => Spec;
};

/** Stores the request, and ends. The members carry the operation out. @returns its id */
export async function request(
  { config, etcd, log, signal }: Started,
  { change, ...wish }: Wish,
): Promise<string> {
  const { spec = EMPTY_SPEC } = await coordinationStore(etcd, config, log).read(signal);
  const operation = operationOf(wish.kind, {
    ...wish,
    proposal: change?.(spec),
    id: randomBytes(4).toString('hex'),
    by: 'root',
  });
  await new EtcdOperationStore(etcd, config['etcd-postgres-master-key']).request(operation, signal);
  return operation.id;
}
