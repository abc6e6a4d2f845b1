import type { RouteView } from './route-view.js';
import type { Milliseconds } from '../time.js';

/** One `[[output]]` section of pgcm's configuration. It tells pgcm to generate `file` from `template`. */
export interface OutputSettings {
  readonly name: string;
  readonly template: string;
  readonly file: string;
  /** `USER` or `USER:GROUP`. If empty, the file keeps its owner. */
  readonly owner: string;
  /** If undefined, the file keeps its permissions. */
  readonly mode: number | undefined;
  /**
   * The command line that validates a newly generated file. It runs before the old file is replaced. `{file}` stands
   * for the path of the new file. If the command line is empty, the check is skipped.
   */
  readonly check: readonly string[];
  /**
   * The command line to run after the file has changed. `{file}` stands for the path of the file. If empty, nothing is
   * run.
   */
  readonly reload: readonly string[];
  /** The timeout that applies separately to `check`, to `reload`, and to reading the template. */
  readonly timeout: Milliseconds;
}

/**
 * A configuration file of another program. pgcm writes the route (the published address of the primary) into this file.
 */
export interface Output {
  /** Identifies this output in messages. */
  readonly name: string;

  /** Whether the output is up to date, so that `apply` would be a no-op. Does not read the disk. */
  isCurrent(view: RouteView): boolean;

  /**
   * Renders the template. If the file would change, `apply` checks the new file, replaces the old file, and reloads the
   * program. If a step before the replacement fails, the old file stays. If the reload fails, the next call retries it.
   * @throws PgcmError with the code `bad-template`, `unavailable`, `timed-out`, `aborted`, or `refused` (the check
   * failed)
   */
  apply(view: RouteView, signal: AbortSignal): Promise<AppliedOutput>;
}

export interface AppliedOutput {
  readonly outcome: 'written' | 'unchanged';
  /** True if `apply` reloaded the program that reads the file. */
  readonly reloaded: boolean;
  /**
   * Why the template is invalid, or undefined if it is valid. While it is invalid, pgcm keeps using the last valid
   * template.
   */
  readonly staleTemplate: string | undefined;
}
