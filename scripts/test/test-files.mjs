// Plans and runs the test files of one kind (such as unit or contract), and removes what they leave behind.
import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { compiled, filesBelow, inRepository, repository } from '../lib/checkout.mjs';
import { seconds } from '../lib/say.mjs';
import { endLeftPlaygrounds, endSharedPlayground, sharedPlayground } from './left-playgrounds.mjs';
import { WHOLE_MACHINE } from './jobs.mjs';
import { providePgbouncer } from './pgbouncer.mjs';
import { countLine, print, total } from './results.mjs';
import { runTestFile } from './test-file.mjs';

const minute = 60_000;

/**
 * The kinds of tests.
 * - `share`: how much of the machine one test file needs.
 * - `timeoutMs`: the time limit for one test file. It is generous, so that a slow machine does not exceed it.
 * - `inLayer`: whether the tests run in the playground's root file system (the "layer"). Servers such as PostgreSQL
 *   are installed there.
 */
const kinds = {
  unit: { share: WHOLE_MACHINE / 12, timeoutMs: 5 * minute, inLayer: false },
  // Each file needs a whole processor core and some memory.
  model: { share: WHOLE_MACHINE / 2, timeoutMs: 5 * minute, inLayer: false },
  // The contract tests wait for servers most of the time.
  contract: { share: WHOLE_MACHINE / 4, timeoutMs: 20 * minute, inLayer: true },
  // At most two clusters run at a time. More would slow down all tests: even an idle cluster uses a third of a core.
  acceptance: { share: WHOLE_MACHINE / 2, timeoutMs: 40 * minute, inLayer: false },
};

/**
 * The folder for the playgrounds of this run. After each test file, the runner looks here for playgrounds that the
 * tests left behind.
 */
const playgrounds = `/run/pgcm-test-${process.pid}`;

/**
 * @param {keyof kinds} kind
 * @param {object} options
 * @param {RegExp} [options.pattern] runs only the files whose name matches. If no file name matches, runs only the
 * individual tests whose name matches
 * @param {boolean} [options.isQuick] leaves out files that export `onlyInFullRun`
 * @param {RegExp} [options.except] leaves out files whose name matches
 * @param {AbortSignal} options.signal
 * @param {string} [options.node] the path of the `node` binary for the tests (default: `process.execPath`)
 * @param {object} [options.environment] additional environment variables for the tests
 * @param {string} options.stage the label for this stage of the test run in the output
 * @returns a list of jobs. Each job runs one or more files. If the files share a playground, the job then removes that
 * playground. The job returns one result per file, and one last result with any errors from the removal
 */
export function planTestFiles(kind, options) {
  const { pattern, isQuick, except } = options;
  const all = filesBelow(inRepository('dist', 'test', kind))
    .filter((file) => file.endsWith('.test.js'))
    .filter((file) => !isQuick || !textOf(file).includes('export const onlyInFullRun ='))
    .filter((file) => except === undefined || !except.test(nameOf(file)));
  const byName = all.filter((file) => pattern?.test(basename(file)));
  // If no file name matches, the pattern selects tests by name. In that case, leave out each file whose source code
  // does not match the pattern. Such a file has no matching test, so it would start its servers for nothing.
  const files = byName.length > 0 ? byName : all.filter((file) => pattern?.test(textOf(file)) ?? true);
  const namePattern = byName.length > 0 ? undefined : pattern;

  const { alone, others } = plan(files);
  const job = (chain, share) => ({
    share,
    run: ({ isOnly }) =>
      runChain(kind, chain, { ...options, namePattern, isAlone: isOnly || share === WHOLE_MACHINE }),
  });
  return [
    ...alone.map((chain) => job(chain, WHOLE_MACHINE)),
    ...others.map((chain) => job(chain, kinds[kind].share)),
  ];
}

/** Call this function after the last test. */
export function removePlaygroundFolder() {
  rmSync(playgrounds, { recursive: true, force: true });
}

/**
 * Splits the files into two groups: those that must run alone, and those that can run in parallel. Each group is a list
 * of chains. A chain is a list of files that run one after another. Files that use the same shared playground form one
 * chain. Every other file is a chain of its own.
 */
export function plan(files) {
  const inChains = (some) => {
    const shared = sharedPlaygrounds.map((call) => some.filter((file) => sharedBy(file) === call));
    const single = some.filter((file) => sharedBy(file) === undefined).map((file) => [file]);
    return [...shared.filter((chain) => chain.length > 0), ...single];
  };
  return {
    alone: inChains(files.filter(needsMachineAlone)),
    others: inChains(files.filter((file) => !needsMachineAlone(file))),
  };
}

/** A test file gets a shared playground by calling one of these functions. There is one playground per function. */
const sharedPlaygrounds = ['Cluster.shared(', 'Cluster.sharedWithPacemaker('];

function sharedBy(file) {
  return sharedPlaygrounds.find((call) => textOf(file).includes(call));
}

/**
 * A file that must run alone exports `needsMachineAlone`. Its value is a string that explains why.
 */
function needsMachineAlone(file) {
  return /^export const needsMachineAlone =/m.test(textOf(file));
}

/** A file can export `needsPackages`: the path of a list of Debian packages. It then runs in a layer that has them too. */
function packagesOf(file) {
  return /^export const needsPackages = '(.+)'/m.exec(textOf(file))?.[1];
}

function textOf(file) {
  return readFileSync(file, 'utf8');
}

async function runChain(kind, files, options) {
  const folder = join(playgrounds, nameOf(files[0]));
  const results = [];
  for (const file of files) {
    if (!options.signal.aborted) results.push(await runOne(kind, file, folder, options));
  }
  const complaints = endSharedPlayground(folder, print);
  return [...results, { passed: 0, failed: [], skipped: [], complaints }];
}

async function runOne(kind, file, folder, { stage, namePattern, isAlone, signal, node, environment }) {
  const { timeoutMs, inLayer } = kinds[kind];
  const name = nameOf(file);
  // Files that run in parallel would mix their output. So buffer the output until this file has finished.
  const held = [];
  const write = isAlone ? print : (text) => held.push(text);
  write(`-- ${stage}: ${name}\n`);
  if (inLayer) await providePgbouncer(signal);
  const usesPlayground = kind === 'acceptance';
  if (usesPlayground) mkdirSync(folder, { mode: 0o700, recursive: true });
  try {
    const result = await runTestFile({
      command: command(file, inLayer, namePattern, node),
      file: name,
      timeoutMs,
      mayBeEmpty: namePattern !== undefined,
      signal,
      print: write,
      environment: {
        ...process.env,
        ...environment,
        PGCM_PACKAGES: packagesOf(file),
        ...(usesPlayground ? { PGCM_PLAYGROUND_DIR: folder, PGCM_TEST_SHARED: sharedPlayground } : {}),
      },
    });
    result.complaints.push(...endLeftPlaygrounds(folder, write));
    // A failed test may have damaged the shared playground. The next file must get a new one.
    if (result.failed.length > 0) result.complaints.push(...endSharedPlayground(folder, write));
    write(`-- ${stage}: ${name}: ${countLine(total([result]))} (${seconds(result.ms)})\n`);
    return result;
  } finally {
    print(held.join(''));
  }
}

function nameOf(file) {
  return basename(file).replace('.test.js', '');
}

function command(file, inLayer, namePattern, node = process.execPath) {
  const options = (root) => [
    '--enable-source-maps',
    ...['--test-reporter', `${root}/scripts/test/reporter.mjs`, '--test-reporter-destination', 'stdout'],
    ...(namePattern === undefined ? [] : [`--test-name-pattern=/${namePattern.source}/`]),
    file.replace(repository, root),
  ];
  if (!inLayer) return [node, ...options(repository)];
  const enter = [compiled('playground/main'), 'layer', 'exec', '--'];
  return [process.execPath, ...enter, 'node', ...options('/opt/pgcm')];
}
