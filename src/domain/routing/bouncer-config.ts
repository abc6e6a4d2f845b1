import type { PauseScope } from './bouncer.js';
import type { RouteView } from './route-view.js';

/** Which databases in PgBouncer's configuration file point to the primary. */
export interface PrimaryDatabases {
  /** Maps each database that points to the primary to its `host=` value in the file. */
  readonly databases: ReadonlyMap<string, string>;
  /**
   * The `host=` value of the entry `*`, if that entry points to the primary. PgBouncer uses `*` for databases without
   * their own entry.
   */
  readonly otherwise: string | undefined;
  /** The names of all databases with their own entry. */
  readonly named: ReadonlySet<string>;
}

export interface WrittenConfig {
  readonly outcome: 'written' | 'unchanged';
  readonly leads: PrimaryDatabases;
  /**
   * Why the current template is invalid, or undefined if it is valid. If it is invalid, pgcm has used the last valid
   * template instead.
   */
  readonly staleTemplate: string | undefined;
}

/** The configuration file of PgBouncer, created from a template. */
export interface BouncerConfig {
  /** The file name to show in messages. */
  readonly name: string;

  /**
   * The databases that a switchover must pause, because they point to the primary. A database that normally points to
   * the standbys can fall back to the primary, for example if no standby is healthy. During that time, it is included.
   * The value is `all` if the entry `*` points to the primary, or if pgcm does not know the entries of the file.
   */
  readonly follows: PauseScope;

  /** Whether the file already matches `view` (the current primary and standbys). Does not read from disk. */
  isCurrent(view: RouteView): boolean;

  /**
   * Renders the template and replaces the file if its text would change. If `write` fails, the old file stays
   * unchanged.
   * @throws PgcmError with the code `unavailable`, `timed-out`, `aborted` or `bad-template`
   */
  write(view: RouteView, signal: AbortSignal): Promise<WrittenConfig>;
}
