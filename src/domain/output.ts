import type { RouteView } from './route-view.js';
import type { Milliseconds } from './time.js';

/** One `[[output]]` of the TOML file. */
export interface OutputSettings {
  readonly name: string;
  readonly template: string;
  readonly file: string;
  /** `USER` or `USER:GROUP`. Empty: keep the owner of the file. */
  readonly owner: string;
  /** Undefined: keep the permissions of the file. */
  readonly mode: number | undefined;
  /**
   * The program that checks the new file, and its arguments. `{file}` stands for the path of the new file. Empty: no
   * check.
   */
  readonly check: readonly string[];
  /**
   * The program that is run after a change, and its arguments. `{file}` stands for the path of the file. Empty: no
   * reload.
   */
  readonly reload: readonly string[];
  /** The timeout for each of the two programs, and for reading the template. */
  readonly timeout: Milliseconds;
}

/**
 * A configuration file of another program. pgcm writes the route (the published address of the primary) into this file.
 */
export interface Output {
  /** For messages. */
  readonly name: string;

  /** Whether `apply` would change nothing. Does not read the disk. */
  isCurrent(view: RouteView): boolean;

  /**
   * Renders the template. If the file would change, `apply` checks the new file, replaces the old file, and reloads the
   * program. If a step before the replacement fails, the old file stays. If the reload fails, the next call repeats the
   * reload.
   * @throws PgcmError `bad-template`, `refused` by the check, `unavailable`, `timed-out`, `aborted`
   */
  apply(view: RouteView, signal: AbortSignal): Promise<AppliedOutput>;
}

export interface AppliedOutput {
  readonly outcome: 'written' | 'unchanged';
  /** The program was reloaded. */
  readonly reloaded: boolean;
  /** Set if the template is invalid now, and says why. In that case, pgcm has used the last valid template. */
  readonly staleTemplate: string | undefined;
}
