import { randomUUID } from 'node:crypto';
import { env, pid, stdin } from 'node:process';
import { createInterface } from 'node:readline';
import type { ConfigOf } from '../../config/options.js';
import { hostIn } from '../../domain/address.js';
import { events } from '../../domain/events.js';
import type { NodeApi } from '../../domain/cluster/node-api.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { PauseState } from '../../domain/operations/upgrade.js';
import { nodeApi } from '../../adapters/grpc/client.js';
import { ATTEMPT_VARIABLE, resultOfAttempt } from '../../operations/switchover/attempt-of-operation.js';
import type { SwitchoverContext } from '../../operations/switchover/context.js';
import { describeDryRun, dryRun, passesRehearsal } from '../../operations/switchover/dry-run.js';
import type { Interrupt } from '../../operations/switchover/outcome.js';
import type { SwitchoverStep } from '../../operations/switchover/pipeline.js';
import { describeReport } from '../../operations/switchover/report.js';
import { switchoverSteps } from '../../operations/switchover/switchover.js';
import { switchOverOrBack } from '../../operations/switchover/way-back.js';
import { switchoverReport } from '../../adapters/etcd/stores/switchover/history-store.js';
import { planJson } from '../text/json.js';
import { Interrupted } from '../../util/tasks/interrupt.js';
import { requester } from '../../util/requester.js';
import { isAppHost, isOperator } from '../app-host.js';
import type { Command, CommandContext } from '../context.js';
import { apiEndpoints, apiIdentity, coordinationStore, openEtcd } from '../../daemons/parts.js';
import { DRY_RUNS, type DryRunRequest } from './dry-run-child.js';
import { withSurvey } from './survey.js';
import { wireSwitchover, withFastPolls } from './wiring.js';
import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { clusterFinding } from '../../domain/problems/switchover/cluster.js';
import { idInAttempt } from '../../domain/operations/operation.js';
import { compileMessages } from '../../adapters/grpc/proto.js';

export const run: Command<'failover'> = async (given) => {
  // In a file or a variable, the consent would cover every later move too.
  const acceptsLoss = given.config['accept-loss'] && given.flags?.has('accept-loss') === true;
  const context = { ...given, config: { ...given.config, 'accept-loss': acceptsLoss } };
  const { at, 'dry-run': isDryRun } = context.config;
  if (isDryRun && env[ATTEMPT_VARIABLE] === DRY_RUNS) return runDryRuns(context);
  if (at === '') return runFailover(context);
  if (!isDryRun) return (await import('./schedule-switchover.js')).scheduleSwitchover(context);
  (await import('../operations/time.js')).parseStart(at, new Date());
  return runFailover(context);
};

async function runDryRuns(context: CommandContext<'failover'>): Promise<number> {
  const { config, signal } = context;
  for await (const line of createInterface({ input: stdin, signal })) {
    const { to, isRehearsal = false } = JSON.parse(line) as DryRunRequest;
    await runFailover({ ...context, config: { ...config, to } }, { isRehearsal, surveys: false });
  }
  return 0;
}

interface RunOptions extends Pick<DryRunRequest, 'isRehearsal'> {
  /** Lets tests override the switchover steps, for example to kill a process during one of them. */
  readonly steps?: readonly SwitchoverStep<SwitchoverContext>[];
  /** Whether a dry run has the relays read their sessions. */
  readonly surveys?: boolean;
}

export async function runFailover(
  { config, log, signal, stdout }: CommandContext<'failover'>,
  { steps = switchoverSteps, isRehearsal = false, surveys = true }: RunOptions = {},
): Promise<number> {
  const identity = await apiIdentity(config, log);
  const etcd = await openEtcd(config, log);
  const apis = (await apiEndpoints(config, etcd, log, signal)).map((endpoint) => {
    log.info(events.clientConnecting, { endpoint });
    return nodeApi(endpoint, identity);
  });
  if (!config['dry-run']) compileMessages();
  const [job, attempt] = env[ATTEMPT_VARIABLE]?.split(' ') ?? [];
  const id = attempt === undefined ? randomUUID() : idInAttempt(attempt, randomUUID().slice(0, 8));
  const ofCaller = await callerFindings(config, apis, signal);
  const context = wireSwitchover(config, { etcd, apis, ofCaller, log }, { id, pid, by: requester() });
  try {
    if (config['for-upgrade'] !== '') {
      const { holdPause, tryPause } = await import('../../operations/switchover/upgrade-pause.js');
      const say = (state: PauseState): void => stdout.write(`${JSON.stringify(state)}\n`);
      const upgrade = {
        id: config['for-upgrade'],
        coordination: coordinationStore(etcd, withFastPolls(config), log),
      };
      const onPaused = (elapsed: number): void => say({ kind: 'paused', elapsed });
      say(
        await (config['dry-run'] ? tryPause(context, signal) : holdPause(context, upgrade, onPaused, signal)),
      );
      return 0;
    }
    if (isRehearsal) {
      stdout.write(`${await passesRehearsal(context, config.to, signal)}\n`);
      return 0;
    }
    if (config['dry-run']) {
      const found = await dryRun(context, steps, signal);
      const plan = surveys ? await withSurvey(found, context, signal) : found;
      stdout.write(config.json ? `${planJson(plan)}\n` : describeDryRun(plan));
      return plan.status;
    }
    const begin = (): Promise<SwitchoverReport> =>
      switchOverOrBack(context, { signal, of: interruptOf }, steps);
    const report =
      attempt === undefined
        ? await begin()
        : await resultOfAttempt(context, attempt, job === 'move' ? begin : undefined, signal);
    if (report === undefined) return 0;
    stdout.write(config.json ? `${switchoverReport.serialise(report)}\n` : describeReport(report));
    return report.status;
  } finally {
    for (const api of apis) api.close();
    etcd.close();
  }
}

/** An application host may read the state of the cluster, so a dry run works there. */
async function callerFindings(
  config: ConfigOf<'failover'>,
  apis: readonly NodeApi[],
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  if (!(await isAppHost(config)) || (await isOperator(apis, config['health-check-timeout'], signal)))
    return [];
  const databaseHosts = apis.map(({ endpoint }) => hostIn(endpoint));
  const found = clusterFinding('run-on-application-host', [], { databaseHosts });
  return [config['dry-run'] ? asNotice(found) : found];
}

function interruptOf(reason: unknown): Interrupt {
  return reason instanceof Interrupted
    ? { name: reason.signalName, status: reason.exitStatus }
    : { name: 'interrupted', status: 1 };
}
