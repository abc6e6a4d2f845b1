// `npm test`: runs the parts of the test suite (lint, unit and so on), and prints a summary at the end.
import { Buffer } from 'node:buffer';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { dirname, join } from 'node:path';
import { performance } from 'node:perf_hooks';
import { compiled, inRepository, repository } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say, seconds } from '../lib/say.mjs';
import { runJobs, WHOLE_MACHINE } from './jobs.mjs';
import { fromCondaForge } from './conda-forge.mjs';
import { countLine, countOf, print, total } from './results.mjs';
import { planTestFiles, removePlaygroundFolder } from './test-files.mjs';

/**
 * The parts that can be named on the command line, in the order in which they run. A part has one or more stages, for
 * example one for each Debian release. The summary has a line for each stage. Type checking is not listed, because
 * `npm test` runs tsc before any part.
 */
const parts = {
  lint: () => [{ name: 'lint', plan: lint }],
  unit: () => [testStage('unit')],
  node: () =>
    process.versions.node.startsWith(`${oldestNode}.`)
      ? []
      : [{ name: `node ${oldestNode}`, plan: unitTestsOnOldestNode }],
  model: () => [
    {
      name: 'model',
      plan: async (options) => planTestFiles('model', { ...options, node: await nodeOfPackage() }),
    },
  ],
  contract: () => [{ name: 'contract', plan: contractTests }],
  // release.test.ts normally runs in the part `releases`. The part `acceptance` runs it only if PATTERN selects it.
  acceptance: () => [
    {
      name: 'acceptance',
      plan: (options) =>
        planTestFiles('acceptance', options.pattern ? options : { ...options, except: /^release$/ }),
    },
  ],
  // The slowest stages are listed first. If a slow stage started last, it would run alone while other processors idle.
  releases: async () => [
    ...(await otherReleases()).map((release) => ({
      name: `package on ${release}`,
      plan: ({ pattern, ...options }) =>
        pattern === undefined
          ? planTestFiles('acceptance', {
              ...options,
              pattern: /^package\./,
              environment: { PGCM_RELEASE: release },
            })
          : [],
    })),
    ...(await otherReleases()).map((release) => ({
      name: `drivers on ${release}`,
      plan: ({ pattern, ...options }) =>
        pattern === undefined
          ? planTestFiles('acceptance', {
              ...options,
              pattern: /^drivers\./,
              environment: { PGCM_RELEASE: release },
            })
          : [],
    })),
    {
      name: 'switchover on trixie',
      plan: ({ pattern, ...options }) =>
        pattern === undefined ? planTestFiles('acceptance', { ...options, pattern: /^release\./ }) : [],
    },
    ...(await otherReleases()).map((release) => ({
      name: `contract on ${release}`,
      plan: (options) =>
        planTestFiles('contract', {
          ...options,
          except: sameOnEveryRelease,
          environment: { PGCM_RELEASE: release },
        }),
    })),
    { name: 'upgrade from 15', plan: majorUpgrade(['15'], /^native-upgrade/) },
    { name: 'upgrade to 18', plan: majorUpgrade(['17', '18'], /^native-upgrade-data\./) },
    { name: `PostgreSQL ${newestPostgresql}`, plan: testsOnNewestPostgresql },
  ],
};

/** The oldest supported major version of Node.js. */
const oldestNode = '20';

/** The newest major version of PostgreSQL with which pgcm is tested. */
const newestPostgresql = '18';

/**
 * Matches the files in test/contract that test our own code (pgcm, the benchmarks and the playground). This code is the
 * same on every Debian release, so these files run on one release only. The other files test etcd, PostgreSQL,
 * PgBouncer and Pacemaker. Their versions differ between releases, so those files run on every release.
 */
const sameOnEveryRelease = new RegExp(
  `^(${[
    'agent-(conformance|monitor|rewind|stop)',
    'bench-.*',
    'cli-tls',
    'demo',
    'etcd-(cost|lock|lock-view|outage|pause-requests|process|proxy-registry|route.*|shared-watch)',
    'grpc.*',
    'http-server',
    'init.*',
    'join-(service|files)',
    'monitoring-.*',
    'native-.*',
    'route-probe',
    'web-.*',
  ].join('|')})$`,
);

function testStage(kind) {
  return { name: kind, plan: (options) => planTestFiles(kind, options) };
}

/**
 * Returns the path of a Node.js binary, in the version that pgcm's Debian package includes. That version runs the model
 * tests twice as fast as Node.js 20. Installing it needs micromamba and root. If either is missing, this function
 * returns the path of the running Node.js instead.
 */
async function nodeOfPackage() {
  if (process.getuid() !== 0) return process.execPath;
  const { nodeVersion } = await import(compiled('playground/host-node'));
  const folder = await fromCondaForge('nodejs', nodeVersion);
  return folder === undefined ? process.execPath : join(folder, 'bin/node');
}

/** Says which Node.js the playground's hosts use. A failed download is reported by the stages that need it. */
async function sayNode() {
  const { describeNode } = await import(compiled('playground/host-node'));
  try {
    say(`the test hosts run ${describeNode(dirname(dirname(await nodeOfPackage())))}`);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    say(error.message);
  }
}

/** Plans the contract tests. If PGCM_POSTGRESQL is set, they use that PostgreSQL version instead of Debian's. */
async function contractTests(options) {
  const version = process.env.PGCM_POSTGRESQL;
  // A major upgrade needs a second version.
  if (!version) return planTestFiles('contract', { ...options, except: /^native-upgrade/ });
  return withPostgresql(version.split(','), () => planTestFiles('contract', options));
}

/**
 * Plans the tests that depend most on the PostgreSQL version. They check how pgcm creates, starts, repairs and promotes
 * PostgreSQL.
 */
async function testsOnNewestPostgresql({ pattern, ...options }) {
  if (pattern !== undefined) return [];
  return withProgram('postgresql', newestPostgresql, () =>
    planTestFiles('contract', {
      ...options,
      pattern: /^(server-(create|run|rewind|promote)|failover-slots)\./,
      environment: { PGCM_POSTGRESQL: newestPostgresql },
    }),
  );
}

/**
 * With one version, the new one is Debian 13's. The old one always comes from conda-forge: Debian's minor releases are
 * newer, and store column options that an earlier release of the next version rejects.
 */
function majorUpgrade(versions, files) {
  const environment = { PGCM_RELEASE: 'trixie', PGCM_POSTGRESQL: versions.join() };
  return ({ pattern, ...options }) =>
    pattern === undefined
      ? withPostgresql(versions, () => planTestFiles('contract', { ...options, pattern: files, environment }))
      : [];
}

function withPostgresql([version, ...others], plan) {
  return version === undefined
    ? plan()
    : withProgram('postgresql', version, () => withPostgresql(others, plan));
}

function unitTestsOnOldestNode(options) {
  return withProgram('nodejs', oldestNode, (folder) =>
    planTestFiles('unit', { ...options, node: join(folder, 'bin/node') }),
  );
}

/**
 * Installs a program from conda-forge, and plans the tests that need it. If the program is not cached and micromamba is
 * missing, the tests count as skipped.
 * @param plan is called with the folder in which the program is installed, and returns the jobs
 */
async function withProgram(name, version, plan) {
  const folder = await fromCondaForge(name, version);
  if (folder !== undefined) return plan(folder);
  print(`Cannot install ${name} ${version} from conda-forge, because micromamba is not in PATH.\n`);
  const skipped = [`the tests with ${name} ${version}`];
  return [{ share: 0, run: () => Promise.resolve([{ passed: 0, failed: [], skipped }]) }];
}

/** All supported Debian releases, except the one on which the parts `contract` and `acceptance` run. */
async function otherReleases() {
  const { chooseRelease, releases } = await import(compiled('playground/release'));
  const own = chooseRelease(undefined, process.env).name;
  return releases()
    .map(({ name }) => name)
    .filter((name) => name !== own);
}

/**
 * If only a pattern is given, the runner searches these parts for matching tests. The parts `node` and `releases` are
 * left out, because they would only repeat the same tests.
 */
const searched = ['unit', 'model', 'contract', 'acceptance'];

/** `npm test` without arguments runs these parts, except for files that export `onlyInFullRun`. */
const quick = ['lint', ...searched];

/**
 * @param args either `all`, or `[PART]... [PATTERN]`, where PATTERN is a regular expression that selects tests
 * @throws Problem for other arguments
 */
export function parseTestArguments(args) {
  const names = Object.keys(parts);
  if (args.length === 1 && args[0] === 'all') {
    return { parts: names, needsMachine: true, installsFirst: false, needsRoot: true };
  }
  const patternAt = args.findIndex((word) => !names.includes(word));
  const chosen = patternAt === -1 ? args : args.slice(0, patternAt);
  const rest = patternAt === -1 ? [] : args.slice(patternAt);
  const [pattern] = rest;
  if (rest.length > 1 || pattern?.startsWith('-')) {
    throw new Problem(
      `usage: npm test -- all, or npm test -- [${names.join('|')}]... [PATTERN]; wrong arguments: '${rest.join(' ')}'`,
      2,
    );
  }
  const unlessChosen = pattern === undefined ? quick : searched;
  const wanted = names.filter((name) => (chosen.length > 0 ? chosen : unlessChosen).includes(name));
  const needsMachine = ['contract', 'acceptance', 'releases'].some((name) => wanted.includes(name));
  return {
    parts: wanted,
    pattern: pattern === undefined ? undefined : regularExpression(pattern),
    isQuick: args.length === 0,
    needsMachine,
    // Whether to install the Debian packages before any test starts. Unit tests need no packages. So if all unit tests
    // are selected, the installation runs in parallel with them instead.
    installsFirst: needsMachine && (pattern !== undefined || !wanted.includes('unit')),
    // The part `node` installs an older Node.js into the playground's cache, and root owns that cache.
    needsRoot: needsMachine || wanted.includes('node'),
  };
}

function regularExpression(text) {
  try {
    return new RegExp(text);
  } catch (error) {
    throw new Problem(`'${text}' is not a regular expression: ${error.message}`, 2);
  }
}

/** @returns the exit status */
export async function runTests({ parts: wanted, pattern, isQuick, needsMachine, installsFirst }) {
  const stopper = new AbortController();
  const stop = (signal) => stopper.abort(signal);
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, stop);
  const { signal } = stopper;
  const stages = (await Promise.all(wanted.map((name) => parts[name]()))).flat();
  if (needsMachine && !installsFirst) {
    stages.unshift({ name: 'packages', plan: () => installPackages(signal, stop) });
  }
  if (needsMachine) await sayNode();
  const planned = [];
  for (const stage of stages) planned.push(await planStage(stage, { pattern, isQuick, signal }));
  const jobs = planned.flatMap((stage) => stage.jobs.map((job) => ({ stage, job })));
  await runJobs(
    jobs.map(({ stage, job }) => ({
      share: job.share,
      run: () => runJob(stage, job, jobs.length === 1),
    })),
    signal,
  );
  removePlaygroundFolder();
  for (const { name, results } of planned) {
    if (countOf(total(results)) > 0 || pattern !== undefined || signal.aborted) continue;
    results.push(failure(`${name}: no test was found`));
  }
  const types = { name: 'types', ms: 0, results: [{ passed: 1, failed: [], skipped: [] }] };
  return summary([types, ...planned], pattern, signal);
}

/** Collects the jobs of a stage. A stage that cannot run counts as a failure, but the other stages still run. */
async function planStage({ name, plan }, options) {
  const stage = { name, jobs: [], results: [], began: undefined, ms: 0 };
  try {
    stage.jobs = await plan({ ...options, stage: name });
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    stage.results.push(failure(error.message));
  }
  return stage;
}

async function runJob(stage, job, isOnly) {
  if (stage.began === undefined) print(`\n== ${stage.name}\n`);
  stage.began ??= performance.now();
  stage.results.push(...(await job.run({ isOnly })));
  stage.ms = performance.now() - stage.began;
}

function failure(reason) {
  print(`✖ ${reason}\n`);
  return { passed: 0, failed: [reason], skipped: [] };
}

/** Prints the problem (such as a type error) that kept the tests from starting. @returns the exit status */
export function notTested({ lines }) {
  for (const line of lines) say(line);
  print('The preparation failed, so no test was run.\n');
  print(`${countLine({ passed: 0, failed: ['preparation'], skipped: [] })}\n`);
  return 1;
}

/** Installs the Debian packages of the playground's hosts. If this fails, no more tests are started. */
function installPackages(signal, stop) {
  const install = async () => {
    const isReady = await check('packages', [compiled('playground/main'), 'layer', 'ensure'], signal);
    if (!isReady) stop('a failed installation of packages');
    return [{ passed: isReady ? 1 : 0, failed: isReady ? [] : ['packages'], skipped: [] }];
  };
  return [{ share: WHOLE_MACHINE / 2, run: install }];
}

function lint({ signal }) {
  const programs = [
    ['oxlint', inRepository('node_modules/oxlint/bin/oxlint')],
    ['oxfmt', inRepository('node_modules/oxfmt/bin/oxfmt'), '--check'],
    ['imports', inRepository('scripts/test/imports.mjs')],
    ['deletions', inRepository('scripts/test/deletions.mjs')],
    ['manager names', inRepository('scripts/test/manager-names.mjs')],
  ];
  return programs.map(([name, ...command]) => ({
    share: WHOLE_MACHINE / 2,
    run: async () => {
      const isRight = await check(name, command, signal);
      return [{ passed: isRight ? 1 : 0, failed: isRight ? [] : [name], skipped: [] }];
    },
  }));
}

/**
 * Runs a program. Buffers its output until it exits, so that the output of parallel programs is not interleaved.
 * @returns whether the program succeeded
 */
async function check(name, command, signal) {
  const child = spawn(process.execPath, command, { cwd: repository, stdio: ['ignore', 'pipe', 'pipe'] });
  const end = () => child.kill();
  signal.addEventListener('abort', end, { once: true });
  const said = [];
  for (const stream of [child.stdout, child.stderr]) stream.on('data', (text) => said.push(text));
  const [status, endedBy] = await once(child, 'close');
  signal.removeEventListener('abort', end);
  print(Buffer.concat(said).toString('utf8'));
  print(status === 0 ? `✔ ${name}\n` : `✖ ${name} ended with ${endedBy ?? `status ${status}`}\n`);
  return status === 0;
}

function summary(stages, pattern, { aborted, reason }) {
  const all = total(stages.flatMap(({ results }) => results));
  const nothing =
    pattern !== undefined && countOf(total(stages.slice(1).flatMap(({ results }) => results))) === 0;
  printSlowest(stages);
  print('\n');
  const widest = Math.max(...stages.map(({ name }) => name.length));
  for (const { name, results, ms } of stages) {
    print(`${name.padEnd(widest + 2)}${countLine(total(results))}${ms > 0 ? ` (${seconds(ms)})` : ''}\n`);
  }
  for (const line of failuresOf(stages)) print(`✖ ${line}\n`);
  for (const name of all.skipped) print(`skipped: ${name}\n`);
  const allowed = process.env.PGCM_ALLOW_SKIPPED === '1';
  if (all.skipped.length > 0 && !allowed) {
    print('Tests were skipped, so the exit status is 1. To allow skipped tests, set PGCM_ALLOW_SKIPPED=1.\n');
  }
  if (nothing) print(`No test matches /${pattern.source}/.\n`);
  if (aborted) print(`The test run was stopped by ${reason}. Some tests were not run.\n`);
  print(`${countLine(all)}\n`);
  const failed = all.failed.length > 0 || nothing || aborted || (all.skipped.length > 0 && !allowed);
  return failed ? 1 : 0;
}

/** One line for each failure. It names the stage and the file, so that you find the full output above. */
function failuresOf(stages) {
  return stages.flatMap(({ name, results }) =>
    results.flatMap((result) =>
      total([result]).failed.map((what) => [name, result.file, what].filter(Boolean).join(': ')),
    ),
  );
}

function printSlowest(stages) {
  const files = stages.flatMap(({ name, results }) =>
    results
      .filter(({ file }) => file !== undefined)
      .map(({ file, ms }) => ({ name: `${name}: ${file}`, ms })),
  );
  if (files.length < 2) return;
  print('\nThe slowest files:\n');
  for (const { name, ms } of files.sort((a, b) => b.ms - a.ms).slice(0, 10)) {
    print(`${seconds(ms).padStart(9)}  ${name}\n`);
  }
}
