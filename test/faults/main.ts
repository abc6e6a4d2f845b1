/**
 * `npm run test:faults`: runs many switchovers. In each switchover, the test kills or freezes one process at one step,
 * and checks what happens.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { readArguments, regularExpression, UsageError, wholeNumber } from '../../bench/cli/program.js';
import { repository } from '../../playground/paths.js';
import { Arena } from './arena.js';
import { allCases, subset, type FaultCase } from './cases.js';
import { runCase, type CaseResult } from './run-case.js';

const help = `Usage: npm run test:faults -- [PATTERN] [OPTIONS]

Each test case kills or freezes one process in one step of a switchover. Then it checks that no data is lost,
that the clients continue, and that the next switchover succeeds. There are cases for every process in every step.

  PATTERN          run only the cases whose name matches this regular expression, for example 'SIGKILL pause'

Options (default values are in parentheses)
  --playgrounds N  number of clusters that run at the same time (2)
  --cluster KIND   pacemaker or native (pacemaker)
  --subset         run only the cases that are part of \`npm test -- all\`
  --out FOLDER     directory for summary.txt and the logs of failed cases (dist/faults)
  --list           only list the names of the cases
  --help           show this text

Exit status
  0  all chosen cases passed
  1  a case failed or did not run, or no case was chosen
  2  the command line is wrong
`;

const { values, positionals } = orExit(() =>
  readArguments({
    options: {
      playgrounds: { type: 'string', default: '2' },
      cluster: { type: 'string', default: 'pacemaker' },
      subset: { type: 'boolean', default: false },
      out: { type: 'string', default: join(repository, 'dist', 'faults') },
      list: { type: 'boolean', default: false },
      help: { type: 'boolean', short: 'h', default: false },
    },
  }),
);
const playgrounds = orExit(() => wholeNumber('playgrounds', values.playgrounds, 1));
const kind = orExit(() => {
  if (values.cluster === 'pacemaker') return { agent: 'pgcm' } as const;
  if (values.cluster === 'native') return { cluster: 'native' } as const;
  throw new UsageError(`--cluster must be pacemaker or native, not '${values.cluster}'`);
});
const lines: string[] = [];
const pattern = orExit(() => regularExpression(positionals.join(' ')));
const chosen = (values.subset ? subset : allCases).filter(({ name }) => pattern.test(name));

if (values.help) console.log(help);
else if (values.list) for (const { name } of chosen) console.log(name);
else process.exitCode = await runAll();

/** If the command line is wrong, prints the error and exits with status 2. */
function orExit<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    console.error(`test:faults: ${error.message}`);
    process.exit(2);
  }
}

async function runAll(): Promise<number> {
  mkdirSync(values.out, { recursive: true });
  const queue = [...chosen];
  const results: CaseResult[] = [];
  let stopped = false;
  for (const signal of ['SIGINT', 'SIGTERM'] as const) {
    process.on(signal, () => {
      if (!stopped) say(`Received ${signal}. Exiting as soon as the running cases have finished.`);
      stopped = true;
    });
  }
  const worker = async (number: number): Promise<void> => {
    let arena: Arena | undefined;
    try {
      for (let next = queue.shift(); next !== undefined && !stopped; next = queue.shift()) {
        arena ??= await Arena.up(`faults-${process.pid}-${number}`, kind);
        const result = await runSafely(arena, next);
        results.push(result);
        tell(result);
        // Use a new cluster after a failed case, so that the damage does not make the next case fail.
        if (result.violations.length > 0) {
          await arena.down();
          arena = undefined;
        }
      }
    } finally {
      await arena?.down();
    }
  };
  const workers = Array.from({ length: Math.min(playgrounds, chosen.length) }, (_, index) =>
    worker(index + 1),
  );
  const ends = await Promise.allSettled(workers);
  for (const end of ends)
    if (end.status === 'rejected') say(`A cluster could not be started or removed: ${String(end.reason)}`);
  const failed = results.filter(({ violations }) => violations.length > 0).length;
  const missing = chosen.length - results.length;
  const closing = `${results.length - failed} cases passed, ${failed} cases failed, and ${missing} cases did not run`;
  say(closing);
  writeFileSync(join(values.out, 'summary.txt'), `${lines.join('\n')}\n`);
  return failed + missing === 0 && results.length > 0 ? 0 : 1;
}

async function runSafely(arena: Arena, faultCase: FaultCase): Promise<CaseResult> {
  const startedAt = performance.now();
  try {
    return await runCase(arena, faultCase);
  } catch (error) {
    const why = error instanceof Error ? error.message : String(error);
    const ms = performance.now() - startedAt;
    return {
      name: faultCase.name,
      status: undefined,
      longestSilence: 0,
      ms,
      violations: [why],
      evidence: '',
    };
  }
}

function tell({ name, status, longestSilence, ms, violations, evidence }: CaseResult): void {
  const seconds = (value: number): string => `${(value / 1_000).toFixed(1)} s`;
  const end = status === 'killed' ? 'killed' : `exit status ${status ?? 'unknown'}`;
  const how = `pgcm failover: ${end}; longest wait of clients: ${seconds(longestSilence)}; duration: ${seconds(ms)}`;
  say(`${violations.length === 0 ? 'ok  ' : 'FAIL'}  ${name.padEnd(36)} ${how}`);
  for (const violation of violations) say(`        ${violation.slice(0, 600)}`);
  if (evidence === '') return;
  const file = join(values.out, `${name.replaceAll(' ', '-')}.log`);
  writeFileSync(file, evidence);
  say(`        The logs of this case are in ${file}`);
}

function say(line: string): void {
  lines.push(line);
  console.log(line);
}
