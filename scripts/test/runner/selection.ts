// Finds the test files that the command line asks for.
import { execFileSync } from 'node:child_process';
import { messageOf, PlaygroundError } from '../../../playground/errors.js';
import type { Checkout } from './checkout.js';
import { InputFinder } from './inputs.js';
import { isSlow, levelOf, nameOf, usualLevelOf, type Level } from './levels.js';
import type { Shard } from './schedule.js';
import type { Kind, Stage } from './stages.js';
import { isCodeOf, isShared, subjects, type Subject } from './subjects.js';
import type { LeftOut } from './summary.js';

/** The command line, as arguments.mjs has read it. */
export interface Wanted {
  readonly parts: readonly string[];
  readonly pattern?: RegExp | undefined;
  readonly level?: Level;
  /** Only the files of the subject with this name. */
  readonly subject?: string | undefined;
  /** Only the files that the changes since this commit concern. */
  readonly since?: string;
  /** Whether the results of earlier runs count. */
  readonly resumes?: boolean;
  readonly shard?: Shard | undefined;
  readonly isFresh?: boolean;
  /** Whether to leave out the files on the release's list, and to add those that pass. */
  readonly isOnce?: boolean;
  readonly lists?: boolean;
  /** Whether the run may pass without the parts that this machine cannot run. */
  readonly mayLeaveOut?: boolean;
  readonly leftOut?: readonly LeftOut[];
}

/** One test file in one stage. */
export interface TestFile {
  /** Such as `contract on trixie: proxy`. */
  readonly id: string;
  readonly stage: Stage;
  readonly source: string;
  readonly canShareProcess: boolean;
  /** For a batch, the sources of all its files. */
  readonly batch?: readonly string[];
  readonly level: Level;
  /** Every file of a slow level has one, so that the runs of all subjects add up to the level. */
  readonly subject: string | undefined;
  readonly processors: number;
  /** Runs only the tests with such a name. */
  readonly only: RegExp | undefined;
  /** Whether it runs all the tests that its stage asks for. */
  readonly isWhole: boolean;
  /** The path of a list of further Debian packages. */
  readonly packages: string | undefined;
  readonly needsAzurite: boolean;
  readonly needsLastRelease: boolean;
  readonly needsRegressionSuite: boolean;
  readonly needsPgbouncerReleases: boolean;
}

/**
 * The tests on real programs wait for much of their time. Even so, two processors must get no third playground: it
 * saturates them, and timeouts expire.
 */
const processors = {
  unit: 0.5,
  linux: 0.5,
  model: 1,
  simulation: 1,
  contract: 0.5,
  loopbackCluster: 0.65,
  acceptance: 0.75,
  // Their daemons have a raised priority, so they starve any test that shares their processors.
  installedHosts: 2,
};

/** Among the inputs of a slow file: the code and data of tests, and the pages whose commands it runs. */
const ofTests = /^test\/(?!drivers\/|surface\/)|\.md$/;

/** Real timers and sockets can outlast their file, and would disturb the virtual time of the next. */
const needsOwnProcess = /^export const needs(OwnProcess|RealTime|MachineAlone) =/m;

/** The only tests that may assert the catalogue's sentences. */
const ofWording = /^wording-|documents?$|^manual$/;

const bootsHosts = /\b(Hosts\.create|bootReadmeHosts)\(/;

export function select(
  wanted: Wanted,
  stages: readonly Stage[],
  checkout: Checkout,
  changed: readonly string[] | undefined,
): readonly TestFile[] {
  const { pattern } = wanted;
  const candidates = stages
    .filter(({ part }) => wanted.parts.includes(part))
    .flatMap((stage) =>
      sourcesOf(stage.kind, checkout)
        .filter((source) => wanted.level === undefined || wanted.level === levelOf(stage, source))
        .map((source) => ({ stage, source, name: nameOf(source) }))
        .filter(({ name }) => stage.files?.test(name) ?? true)
        .filter(({ name }) => process.env['PGCM_UNWORDED'] !== '1' || !ofWording.test(name)),
    );
  const byName = candidates.filter(({ name }) => pattern?.test(name) ?? true);
  // A file whose text lacks the pattern has no such test, and would start its servers for nothing.
  const only = byName.length === 0 ? pattern : undefined;
  const words = new RegExp(only?.source.replace(/^\^|(?<!\\)\$$/g, '') ?? '');
  const chosen =
    only === undefined ? byName : candidates.filter(({ source }) => words.test(checkout.text(source)));
  const finder = new InputFinder(checkout);
  const files = chosen.flatMap(({ stage, source, name }): TestFile | [] => {
    const level = levelOf(stage, source);
    const subject = isSlow(level) ? subjectOf(name) : undefined;
    const concerns = (file: string): boolean =>
      subject === undefined || ofTests.test(file) || isCodeOf(subject, file);
    if (changed !== undefined) {
      const inputs = changed.filter(finder.of(source).include);
      if (!inputs.some((file) => concerns(file) || (level === 'gate' && isShared(file)))) return [];
    }
    const text = checkout.text(source);
    const usual = processors[loadOf(stage.kind, source, finder, checkout)];
    return {
      id: `${stage.name}: ${name}`,
      stage,
      source,
      level,
      subject: isSlow(level) ? (subject?.name ?? 'other') : undefined,
      canShareProcess:
        stage.kind === 'unit' && usualLevelOf(stage.kind, source) === 'basic' && !needsOwnProcess.test(text),
      processors: /^export const needsMachineAlone =/m.test(text) ? Infinity : usual,
      only: only ?? stage.tests?.[name],
      isWhole: only === undefined,
      needsAzurite: /^export const needsAzurite =/m.test(text),
      needsLastRelease: /^export const needsLastRelease =/m.test(text),
      needsRegressionSuite: /^export const needsRegressionSuite =/m.test(text),
      needsPgbouncerReleases: /^export const needsPgbouncerReleases =/m.test(text),
      packages: /^export const needsPackages = '(.+)'/m.exec(text)?.[1],
    };
  });
  return wanted.subject === undefined ? files : ofSubject(files, wanted.subject);
}

/** @throws PlaygroundError if there is no such file, because an empty run would pass */
function ofSubject(files: readonly TestFile[], name: string): readonly TestFile[] {
  const names = [...new Set(files.flatMap(({ subject }) => subject ?? []))].sort();
  if (!names.includes(name))
    throw new PlaygroundError(`this level has no subject '${name}'. Choose one of: ${names.join(', ')}`, 2);
  return files.filter(({ subject }) => subject === name);
}

function loadOf(
  kind: Kind,
  source: string,
  finder: InputFinder,
  checkout: Checkout,
): keyof typeof processors {
  if (kind !== 'contract' && kind !== 'acceptance') return kind;
  const imported = finder.importedBy(source);
  const boots = (file: string): boolean => file.startsWith('test/') && bootsHosts.test(checkout.text(file));
  if (kind === 'acceptance' && [...imported].some(boots)) return 'installedHosts';
  return imported.has('test/contract/native-cluster.ts') ? 'loopbackCluster' : kind;
}

function sourcesOf(kind: Kind, checkout: Checkout): readonly string[] {
  return checkout.files.filter((file) => file.startsWith(`test/${kind}/`) && file.endsWith('.test.ts'));
}

function subjectOf(name: string): Subject | undefined {
  return subjects.find(({ tests }) => tests.test(name));
}

/** The files that differ from the last common ancestor of `commit` and HEAD, including new and deleted ones. */
export function changedSince(root: string, commit: string): readonly string[] {
  const git = (...args: readonly string[]): string[] =>
    execFileSync('git', args, { cwd: root, encoding: 'utf8', stdio: 'pipe', timeout: 60_000 }).split('\0');
  try {
    return [
      ...git('diff', '--name-only', '--no-renames', '-z', '--merge-base', commit, '--'),
      ...git('ls-files', '--others', '--exclude-standard', '-z'),
    ].filter((file) => file !== '');
  } catch (error) {
    throw new PlaygroundError(`cannot list the changes since '${commit}': ${messageOf(error).trim()}`, 2);
  }
}
