import { machineClock } from '../../bench/common/clock.js';
import type { Cluster } from '../acceptance/cluster.js';
import type { Arena } from './arena.js';
import { afterwards } from './afterwards.js';
import { holdPointOf, type FaultCase } from './cases.js';
import { runChecks, longestSilence, type CaseState } from './case-state.js';
import { evidenceOf, logMarks } from './evidence.js';
import { expectationOf, type ExpectedStatus } from './expectations.js';
import { HeldRun } from './held-run.js';
import { Load } from './load.js';
import { eventually } from '../support/eventually.js';
import { targetOf } from './victims.js';

/**
 * How long the test keeps a process frozen. This is long enough for the etcd lock of a frozen `pgcm failover` to expire
 * (the lease lasts 10 s).
 */
const frozenMs = 12_000;

export interface CaseResult {
  readonly name: string;
  readonly status: ExpectedStatus | undefined;
  /** The longest time without an answer from a PgBouncer, in milliseconds. Each PgBouncer is measured separately. */
  readonly longestSilence: number;
  readonly ms: number;
  /** One sentence for each failed check. Empty if the case passed. */
  readonly violations: readonly string[];
  /** The logs, if the case failed. */
  readonly evidence: string;
}

/**
 * Runs one test case: starts a switchover on a healthy cluster, and kills or freezes one process (the victim). The
 * result contains all failed checks.
 * @throws if the switchover cannot be started
 */
export async function runCase(arena: Arena, faultCase: FaultCase): Promise<CaseResult> {
  const startedAt = machineClock();
  const { cluster } = arena;
  arena.cases += 1;
  const roles = await arena.roles();
  const marks = await logMarks(cluster);
  const load = await Load.start(cluster, `faults_${arena.cases}`);
  const isHandover = faultCase.step === 'migrate' && cluster.playground.agent === undefined;
  const { args, resume } = isHandover
    ? await stallShutdown(cluster, roles.old)
    : { args: [], resume: () => Promise.resolve() };
  const held = await HeldRun.at(cluster, faultCase.step, holdPointOf[faultCase.step], { args }).catch(
    async (error: unknown) => {
      await resume();
      load.kill();
      throw error;
    },
  );
  const { run } = held;
  const state: CaseState = {
    ...{ arena, faultCase, roles, load, run, startedAt, marks },
    ...{ faultAt: 0, backAt: 0, status: undefined },
  };
  const violations: string[] = [];
  try {
    await runChecks(violations, state, [
      ['the victim gets the signal in the right step', () => strike(state, held, resume)],
      ['the exit status of pgcm failover is allowed', () => end(state)],
    ]);
    await runChecks(violations, state, afterwards);
  } finally {
    run.signal('SIGKILL');
    load.kill();
  }
  return {
    name: faultCase.name,
    status: state.status,
    longestSilence: longestSilence(state),
    ms: machineClock() - startedAt,
    violations,
    evidence: violations.length === 0 ? '' : await evidenceOf(cluster, marks, run, load),
  };
}

/**
 * A native cluster would finish its handover before the test could strike. So the test freezes the old primary's
 * checkpointer, without which the shutdown cannot end.
 */
async function stallShutdown(
  cluster: Cluster,
  old: string,
): Promise<{ readonly args: readonly string[]; readonly resume: () => Promise<void> }> {
  const pid = await cluster.output(old, 'pgrep', '-f', '^postgres: .*checkpointer');
  await cluster.output(old, 'kill', '-SIGSTOP', pid);
  return {
    args: ['--no-checkpoint', '--handover-timeout', '8s'],
    resume: () => cluster.run(old, 'kill', '-SIGCONT', pid).then(() => undefined),
  };
}

async function strike(state: CaseState, held: HeldRun, resume: () => Promise<void>): Promise<void> {
  const { arena, faultCase, roles, run } = state;
  const victim = await targetOf(faultCase.victim, roles, arena, run);
  const underWay = run.stepsUnderWay;
  state.faultAt = machineClock();
  await victim.strike(faultCase.signal);
  await resume();
  await held.release();
  if (underWay.join() !== faultCase.step) {
    throw new Error(
      `according to the log, the step in progress was not ${faultCase.step}, but ${underWay.join() || 'none'}`,
    );
  }
  if (faultCase.signal === 'SIGSTOP') {
    await eventually(() => machineClock() - state.faultAt >= frozenMs, {
      limit: 2 * frozenMs,
      every: 50,
      what: `the victim was frozen for ${frozenMs / 1_000} s`,
    });
    await victim.thaw();
  }
  state.backAt = machineClock();
}

async function end(state: CaseState): Promise<void> {
  const { arena, faultCase, run } = state;
  const status = await run.status(120_000);
  state.status = status === -1 ? 'killed' : status;
  const { statuses } = expectationOf(faultCase, arena.cluster.playground.agent === undefined);
  if (statuses.includes(state.status)) return;
  throw new Error(`the exit status was ${state.status}, but only ${statuses.join(' or ')} is allowed`);
}
