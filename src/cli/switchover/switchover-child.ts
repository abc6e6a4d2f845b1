import { spawn, type ChildProcessByStdio } from 'node:child_process';
import { once } from 'node:events';
import { argv, env, execPath } from 'node:process';
import type { Readable, Writable } from 'node:stream';
import { setTimeout } from 'node:timers/promises';
import { isAboutMember } from '../../checks/findings/rehearsal.js';
import { declaration, variableName } from '../../config/options.js';
import { NO_REPORT, type SwitchoverJob, type SwitchoverResult } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { switchoverReport } from '../../adapters/etcd/stores/switchover/history-store.js';
import { ATTEMPT_VARIABLE, resultOf } from '../../operations/switchover/attempt-of-operation.js';
import { monotonic } from '../../util/time/clock.js';
import { programFile } from '../../util/files/package-root.js';
import { REQUESTER_VARIABLE } from '../../util/requester.js';
import { parseCommandLine } from '../parse.js';
import { switchoverPlan } from '../text/json.js';
import { DRY_RUNS, DryRunChild, type DryRunRequest } from './dry-run-child.js';
import { switchoverArguments } from './switchover-flags.js';
import { describeFinding, isLoss, type Finding } from '../../domain/checks/finding.js';
import { rowOf } from '../../domain/checks/finding-kinds.js';
import type { SwitchoverPlan } from '../../domain/cluster/switchover.js';
import type { SwitchoverOverrides } from '../../domain/operations/requests.js';

/** Unlike a switchover, its dry run does not wait for a problem that ends by itself. */
const TRIAL_PATIENCE: Milliseconds = 15_000;
const TRIAL_INTERVAL: Milliseconds = 3_000;

const DONE: SwitchoverResult = { ending: 'done', failure: '' };

const dryRuns = new DryRunChild();

/**
 * Runs `pgcm failover` for an operation. As a process of its own, a switchover goes on if `supervise` dies, and its code
 * takes no memory in between. Each of its steps has a time limit.
 */
export async function runSwitchover(
  job: SwitchoverJob,
  options: SwitchoverOverrides,
): Promise<SwitchoverResult> {
  if (job.kind === 'trial') return whyRefused('', ({ subject }) => !job.except.includes(subject), options);
  if (job.kind === 'rehearsal')
    return (await askChild({ to: job.of, isRehearsal: true }, options)) === 'true'
      ? DONE
      : whyRefused(job.of, (one) => isAboutMember(one, job.of), options);
  const args = ['--json', `--to=${job.to}`, '--dry-run=false'];
  const { status, output } = await outputOf(
    spawnFailover(args, options, job.attempt && `${job.kind} ${job.attempt}`, job.by),
  );
  if (job.kind === 'result' && output.length === 0) return NO_REPORT;
  try {
    return resultOf(switchoverReport.parse(output, 'the output of pgcm failover'));
  } catch {
    if (status === 0) return DONE;
    return {
      ending: 'failed',
      failure: 'pgcm failover exited without a report. See the log of pgcm supervise',
    };
  }
}

async function whyRefused(
  to: string,
  counts: (finding: Finding) => boolean,
  options: SwitchoverOverrides,
): Promise<SwitchoverResult> {
  const end = monotonic() + TRIAL_PATIENCE;
  for (;;) {
    const plan = await planSwitchover(to, options);
    // If the checks cannot even run, the switchover itself reports that.
    if (plan === undefined) return DONE;
    const { refusals, findings } = plan;
    // The job that such a dry run sees is the operation itself.
    const lasting = refusals.filter((one) => one.kind !== 'other-job' && !isLoss(one) && counts(one));
    const losses = to === '' ? refusals.filter(isLoss) : [];
    const mayEnd = losses.length > 0 && losses.every(({ kind }) => rowOf(kind).wait !== undefined);
    if ((lasting.length === 0 && !mayEnd) || monotonic() >= end) {
      const failure = lasting.map(describeFinding).join('; ');
      return {
        ending: failure === '' ? 'done' : 'refused',
        failure,
        findings,
        ...(losses.length > 0 && { losses }),
      };
    }
    await setTimeout(TRIAL_INTERVAL, undefined, { ref: false });
  }
}

/** Runs `pgcm failover --dry-run`. Undefined if its checks cannot run. */
export async function planSwitchover(
  to: string,
  options: SwitchoverOverrides,
): Promise<Pick<SwitchoverPlan, 'refusals' | 'findings'> | undefined> {
  const plan = await askChild({ to }, options);
  return plan === undefined
    ? undefined
    : switchoverPlan.parse(Buffer.from(plan), 'the output of pgcm failover');
}

const askChild = (request: DryRunRequest, options: SwitchoverOverrides): Promise<string | undefined> =>
  dryRuns.run(JSON.stringify(request), JSON.stringify(options), () =>
    spawnFailover(['--json', '--dry-run=true'], options, DRY_RUNS),
  );

async function outputOf(
  child: ChildProcessByStdio<Writable, Readable, null>,
): Promise<{ readonly status: number | null; readonly output: Buffer }> {
  const chunks: Buffer[] = [];
  child.stdout.on('data', (chunk: Buffer) => chunks.push(chunk));
  const [status] = (await once(child, 'close')) as [number | null];
  return { status, output: Buffer.concat(chunks) };
}

export function spawnFailover(
  args: readonly string[],
  options: SwitchoverOverrides,
  attempt?: string,
  by?: string,
): ChildProcessByStdio<Writable, Readable, null> {
  return spawn(execPath, [programFile(), 'failover', ...args, ...switchoverArguments(options)], {
    stdio: ['pipe', 'pipe', 'inherit'],
    detached: true,
    env: {
      ...env,
      ...sharedOptions(),
      NOTIFY_SOCKET: undefined,
      [ATTEMPT_VARIABLE]: attempt,
      [REQUESTER_VARIABLE]: by,
    },
  });
}

/** The flags of this process that `pgcm failover` needs too, as variables. */
function sharedOptions(): Readonly<Record<string, string>> {
  const own = parseCommandLine(argv.slice(2));
  const flags = own.kind === 'command' ? [...own.flags] : [];
  return Object.fromEntries(
    flags
      .filter(([name]) => declaration(name).commands.includes('failover'))
      .map(([name, values]) => [
        variableName(name),
        declaration(name).kind.list ? values.join(',') : (values.at(-1) ?? ''),
      ]),
  );
}
