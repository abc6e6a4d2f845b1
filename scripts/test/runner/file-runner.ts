// Gives a test file the programs and folders that it needs, runs it, and removes what it leaves behind.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { provideAzurite } from '../../../playground/azurite.js';
import { buildCommit } from '../../../playground/commit-build.js';
import { installFromCondaForge } from '../../../playground/conda-forge.js';
import { PlaygroundError } from '../../../playground/errors.js';
import { lastRelease, lastReleaseFolder } from '../../../playground/last-release.js';
import { cacheRoot, repository } from '../../../playground/paths.js';
import { endLeftPlaygrounds, playgroundProgram } from './left-playgrounds.js';
import { provideRegressionSuite } from './regression-suite.js';
import { isSlow } from './levels.js';
import { noResult, type Print, type Result } from './results.js';
import type { TestFile } from './selection.js';
import { isShort, type Kind } from './stages.js';
import { runTestProcess } from './test-process.js';

/** Generous, so that a slow machine does not exceed them. */
const limitMinutes: Readonly<Record<Kind, number>> = {
  unit: 5,
  linux: 5,
  model: 15,
  simulation: 15,
  contract: 20,
  acceptance: 40,
};

/** Room for a journey of half an hour on a slow machine, or for every case of a sweep. */
const slowLimitMinutes = 90;

export class FileRunner {
  readonly #playgrounds = `/run/pgcm-test-${process.pid}`;
  /** The disks of the README's hosts: see test/acceptance/readme-disks.ts. */
  readonly #disks = join(cacheRoot(process.env), `test-disks-${process.pid}`);
  readonly #postgresqls = new Map<string, Promise<string | undefined>>();
  readonly #pgbouncers = new Map<string, Promise<void>>();
  #lastRelease: Promise<void> | undefined;
  #shellFolder: string | undefined;
  #started = 0;

  constructor(
    private readonly say: (line: string) => void,
    private readonly signal: AbortSignal,
  ) {}

  async run(file: TestFile, print: Print): Promise<Result> {
    const environment = { ...process.env, ...file.stage.environment };
    const versions = file.stage.kind === 'contract' ? (environment['PGCM_POSTGRESQL']?.split(',') ?? []) : [];
    try {
      for (const version of versions.filter((one) => one !== ''))
        if ((await this.#providePostgresql(version)) === undefined)
          return { ...noResult, skipped: [`it needs micromamba in PATH, to install postgresql ${version}`] };
      if (file.needsAzurite) await provideAzurite();
      if (file.needsLastRelease) await this.#provideLastRelease();
      if (file.needsRegressionSuite) await provideRegressionSuite(environment, this.signal);
      if (file.needsPgbouncerReleases || (file.stage.kind === 'contract' && environment['PGCM_PGBOUNCER']))
        await this.#providePgbouncer('scripts/test/pgbouncer-releases.mjs');
      return await this.#start(file, environment, print);
    } catch (error) {
      if (!(error instanceof PlaygroundError)) throw error;
      return { ...noResult, complaints: [error.message] };
    }
  }

  /** Call this after the last file. */
  end(): void {
    if (this.#shellFolder !== undefined) rmSync(this.#shellFolder, { recursive: true });
    if (this.#started === 0) return;
    for (const folder of [this.#playgrounds, this.#disks]) rmSync(folder, { recursive: true, force: true });
  }

  async #start(file: TestFile, environment: NodeJS.ProcessEnv, print: Print): Promise<Result> {
    const { kind } = file.stage;
    const folder = kind === 'acceptance' ? join(this.#playgrounds, String(++this.#started)) : undefined;
    if (folder !== undefined) mkdirSync(folder, { mode: 0o700, recursive: true });
    const result = await runTestProcess({
      command: await this.#command(file),
      folder: repository,
      timeoutMs: (isSlow(file.level) && !isShort(kind) ? slowLimitMinutes : limitMinutes[kind]) * 60_000,
      mayBeEmpty: !file.isWhole,
      signal: this.signal,
      print,
      environment: {
        ...environment,
        ...this.#variablesOf(kind),
        PGCM_PACKAGES: file.packages ?? environment['PGCM_PACKAGES'],
        ...(folder === undefined ? {} : { PGCM_PLAYGROUND_DIR: folder, PGCM_TEST_DISKS: this.#disks }),
      },
    });
    const left = folder === undefined ? [] : await endLeftPlaygrounds(folder);
    return { ...result, complaints: [...result.complaints, ...left] };
  }

  #variablesOf(kind: Kind): NodeJS.ProcessEnv {
    if (kind === 'contract' || kind === 'acceptance') return {};
    // Tests compare paths, and on macOS the temporary folder is behind a symbolic link.
    const TMPDIR = realpathSync(tmpdir());
    // These tests expect Debian's paths and advice on every machine.
    const usual = { TMPDIR, SYSTEMD_OS_RELEASE: '/dev/null' };
    return kind === 'linux' ? usual : { ...usual, PATH: this.#pathWithOnlyShell() };
  }

  /** With this PATH, a portable test that starts another program fails for its author, and not only on other systems. */
  #pathWithOnlyShell(): string {
    if (this.#shellFolder === undefined) {
      this.#shellFolder = mkdtempSync(join(tmpdir(), 'pgcm-path-'));
      symlinkSync('/bin/sh', join(this.#shellFolder, 'sh'));
    }
    return this.#shellFolder;
  }

  async #command({ stage, source, batch, only, level }: TestFile): Promise<readonly string[]> {
    const options = (root: string): readonly string[] => [
      '--enable-source-maps',
      ...['--test-reporter', `${root}/scripts/test/reporter.mjs`, '--test-reporter-destination', 'stdout'],
      ...(only === undefined ? [] : [`--test-name-pattern=/${only.source}/`]),
      ...(batch === undefined ? [] : [`${root}/scripts/test/batch.mjs`]),
      ...(batch ?? [source]).map((file) => join(root, 'dist', file.replace(/\.ts$/, '.js'))),
    ];
    if (stage.kind === 'contract') {
      if (level !== 'basic') await this.#providePgbouncer('scripts/package/pgbouncer/main.mjs');
      return [process.execPath, playgroundProgram, 'layer', 'exec', '--', 'node', ...options('/opt/pgcm')];
    }
    return [process.execPath, ...options(repository)];
  }

  #providePostgresql(version: string): Promise<string | undefined> {
    const request = { environment: process.env, log: this.say, signal: this.signal };
    return this.#postgresqls.getOrInsertComputed(version, () =>
      installFromCondaForge('postgresql', version, request),
    );
  }

  #provideLastRelease(): Promise<void> {
    this.#lastRelease ??= buildCommit(lastRelease, lastReleaseFolder, { log: this.say, signal: this.signal });
    return this.#lastRelease;
  }

  /**
   * The contract tests have no network, and cannot write to the checkout. So their PgBouncer is built here. If that
   * fails, only the tests that need it fail.
   */
  #providePgbouncer(script: string): Promise<void> {
    const provide = (): Promise<void> =>
      new Promise((resolve) => {
        execFile(
          process.execPath,
          [join(repository, script)],
          { signal: this.signal },
          (_error, _stdout, stderr) => {
            process.stderr.write(stderr);
            resolve();
          },
        );
      });
    return this.#pgbouncers.getOrInsertComputed(script, provide);
  }
}
