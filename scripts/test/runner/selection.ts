// Finds the test files that the command line asks for.
import { execFileSync } from 'node:child_process';
import { messageOf, PlaygroundError } from '../../../playground/errors.js';
import { isBasic } from './basic.js';
import type { Checkout } from './checkout.js';
import { isFixed } from './gate.js';
import { InputFinder } from './inputs.js';
import { OwnFiles, type SlowTest } from './own-files.js';
import type { Shard } from './schedule.js';
import type { Kind, Stage } from './stages.js';
import { isCodeOf, isShared, subjects, type Subject } from './subjects.js';
import type { LeftOut } from './summary.js';

type Level = 'basic' | 'ci' | 'slow';

/** The command line, as arguments.mjs has read it. */
export interface Wanted {
  readonly parts: readonly string[];
  readonly pattern?: RegExp | undefined;
  /** Only the quick files of `npm test`, or only those of `npm test -- ci`. */
  readonly level?: Exclude<Level, 'slow'>;
  /** Only the files of the release gate. */
  readonly isGate?: boolean;
  /** Only the slow files that have not passed since their subject changed. */
  readonly isDue?: boolean;
  /** Only the files that the changes since this commit concern. */
  readonly since?: string;
  /** Whether the results of earlier runs count. */
  readonly resumes?: boolean;
  readonly shard?: Shard | undefined;
  readonly isFresh?: boolean;
  readonly lists?: boolean;
  /** Updates records.json, and runs nothing. */
  readonly records?: boolean;
  /** Whether the run may pass without the parts that this machine cannot run. */
  readonly mayLeaveOut?: boolean;
  readonly leftOut?: readonly LeftOut[];
  readonly needsPlayground?: boolean;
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
  readonly inputs: readonly string[];
  /** The inputs whose change makes a slow file due: its subject's code, its own files, and the pages that it follows. */
  readonly about: readonly string[];
  readonly subject: Subject | undefined;
  readonly isQuick: boolean;
  readonly isBasic: boolean;
  /** Whether every run of the release gate includes it. */
  readonly isInGate: boolean;
  readonly processors: number;
  /** Runs only the tests with such a name. */
  readonly only: RegExp | undefined;
  /** Whether it runs all the tests that its stage asks for. */
  readonly isWhole: boolean;
  /** The path of a list of further Debian packages. */
  readonly packages: string | undefined;
  readonly needsAzurite: boolean;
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
        .map((source) => ({ stage, source, name: nameOf(stage.kind, source) }))
        .filter(({ name }) => stage.files?.test(name) ?? true),
    );
  const byName = candidates.filter(({ name }) => pattern?.test(name) ?? true);
  // A file whose text lacks the pattern has no such test, and would start its servers for nothing.
  const only = byName.length === 0 ? pattern : undefined;
  const words = new RegExp(only?.source.replace(/^\^|(?<!\\)\$$/g, '') ?? '');
  const chosen =
    only === undefined ? byName : candidates.filter(({ source }) => words.test(checkout.text(source)));
  const finder = new InputFinder(checkout);
  let ownFiles: OwnFiles | undefined;
  return chosen.flatMap(({ stage, source, name }) => {
    const { imported, include } = finder.of(source);
    const id = `${stage.name}: ${name}`;
    const subject = isQuick(stage, source) ? undefined : subjectOf(name);
    const isInGate = isQuick(stage, source) || isFixed(id);
    const concerns = (file: string): boolean =>
      subject === undefined || ofTests.test(file) || isCodeOf(subject, file);
    const selects = (file: string): boolean =>
      include(file) && (concerns(file) || (isInGate && isShared(file)));
    if (changed !== undefined && !changed.some(selects)) return [];
    const inputs = checkout.files.filter(include);
    let about = inputs;
    if (subject !== undefined) {
      ownFiles ??= new OwnFiles(checkout, finder, testsWithSubject(checkout));
      const own = ownFiles.of(source);
      about = inputs.filter((file) => own.has(file) || file.endsWith('.md') || isCodeOf(subject, file));
    }
    const text = checkout.text(source);
    const usual = processors[loadOf(stage.kind, imported, checkout)];
    return {
      id,
      stage,
      source,
      inputs,
      about,
      subject,
      isQuick: isQuick(stage, source),
      isBasic: levelOf(stage, source) === 'basic',
      canShareProcess:
        stage.kind === 'unit' && levelOf(stage, source) === 'basic' && !needsOwnProcess.test(text),
      isInGate,
      processors: /^export const needsMachineAlone =/m.test(text) ? Infinity : usual,
      only: only ?? stage.tests?.[name],
      isWhole: only === undefined,
      needsAzurite: /^export const needsAzurite =/m.test(text),
      packages: /^export const needsPackages = '(.+)'/m.exec(text)?.[1],
    };
  });
}

function loadOf(kind: Kind, imported: ReadonlySet<string>, checkout: Checkout): keyof typeof processors {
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

/** This does not depend on the selection, so that a pass counts whichever command has run the file. */
function testsWithSubject(checkout: Checkout): readonly SlowTest[] {
  return (['simulation', 'contract', 'acceptance'] as const).flatMap((kind) =>
    sourcesOf(kind, checkout).flatMap((source) => {
      const subject = subjectOf(nameOf(kind, source));
      return subject === undefined ? [] : [{ source, subject }];
    }),
  );
}

function isQuick({ kind, part }: Stage, source: string): boolean {
  if (part === 'releases' || source.endsWith('.slow.test.ts')) return false;
  return ['unit', 'linux', 'model', 'simulation'].includes(kind) || source.endsWith('.quick.test.ts');
}

function levelOf(stage: Stage, source: string): Level {
  if (!isQuick(stage, source)) return 'slow';
  return isBasic(stage.kind, nameOf(stage.kind, source)) ? 'basic' : 'ci';
}

function nameOf(kind: Kind, source: string): string {
  return source.slice(`test/${kind}/`.length).replace(/(\.quick|\.slow)?\.test\.ts$/, '');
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
