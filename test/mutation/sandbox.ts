// A copy of the build that contains the mutants, so that the checkout can be edited and built meanwhile.
import { execFile } from 'node:child_process';
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { PlaygroundError } from '../../playground/errors.js';
import { repository } from '../../playground/paths.js';
import type { Mutant } from './mutants.js';

/** A file of unit tests, or a seed of the simulation. */
export interface Check {
  readonly name: string;
  readonly args: readonly string[];
  /** A busy machine can fail such a test. */
  readonly usesRealTime: boolean;
}

export interface Measured extends Check {
  readonly ms: number;
  /** How often it reaches each mutant. */
  readonly hits: Readonly<Record<string, number>>;
}

const compiled = ['src', 'test', 'bench', 'demo', 'playground', 'scripts', 'pgcm'];

export class Sandbox {
  readonly #folder = mkdtempSync(join(tmpdir(), 'pgcm-mutants-'));
  readonly #root = mkdtempSync(join(this.#folder, 'copy-'));

  constructor(
    code: ReadonlyMap<string, string>,
    private readonly node: string,
    private readonly signal: AbortSignal,
  ) {
    for (const name of readdirSync(repository).filter((one) => one !== 'dist'))
      symlinkSync(join(repository, name), join(this.#root, name));
    for (const name of compiled)
      cpSync(join(repository, 'dist', name), join(this.#root, 'dist', name), {
        recursive: true,
        filter: (path) => !path.endsWith('.map'),
      });
    for (const [file, text] of code)
      writeFileSync(join(this.#root, 'dist', file.replace(/\.ts$/, '.js')), text);
  }

  /** Runs the check without a mutant. @throws PlaygroundError if it fails, because it would then kill every mutant */
  async measure(check: Check): Promise<Measured> {
    const [file, start] = [join(this.#root, `${check.name}.json`), performance.now()];
    const args = ['--import', './dist/test/mutation/count-hits.js', ...check.args];
    const failure = await this.#run(args, { PGCM_HITS: file }, 600_000);
    if (failure !== undefined)
      throw new PlaygroundError(
        `${check.name} fails without a mutant. Make npm test pass first.\n${failure}`,
      );
    return {
      ...check,
      ms: performance.now() - start,
      hits: JSON.parse(readFileSync(file, 'utf8')) as Measured['hits'],
    };
  }

  /** Whether the check fails or hangs with this mutant. */
  async kills({ args, ms, usesRealTime }: Measured, { id }: Mutant): Promise<boolean> {
    const fails = async (): Promise<boolean> =>
      (await this.#run(args, { __STRYKER_ACTIVE_MUTANT__: id }, Math.ceil(20_000 + 8 * ms))) !== undefined;
    return (await fails()) && (!usesRealTime || (await fails()));
  }

  remove(): void {
    rmSync(this.#folder, { recursive: true, force: true, maxRetries: 5 });
  }

  /** @returns the end of the output of a failure */
  async #run(
    args: readonly string[],
    variables: NodeJS.ProcessEnv,
    timeout: number,
  ): Promise<string | undefined> {
    const { signal } = this;
    // A killed test leaves its temporary files behind.
    const env = {
      ...process.env,
      ...variables,
      TMPDIR: this.#folder,
      NODE_COMPILE_CACHE: join(this.#root, 'cache'),
    };
    const options = {
      cwd: this.#root,
      env,
      timeout,
      signal,
      killSignal: 'SIGKILL',
      maxBuffer: 2 ** 26,
    } as const;
    const failure = await new Promise<string | undefined>((resolve) => {
      execFile(this.node, ['--max-old-space-size=1024', ...args], options, (error, stdout, stderr) =>
        resolve(error === null ? undefined : (stdout + stderr).slice(-2_000)),
      );
    });
    signal.throwIfAborted();
    return failure;
  }
}
