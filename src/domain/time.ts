/** A duration or a timestamp, in milliseconds. */
export type Milliseconds = number;

/** A time limit that an option changes. The configuration builds one for each timeout. */
export interface OptionLimit {
  readonly span: Milliseconds;
  /** A message about the timeout names this option. */
  readonly option: string;
  /** Whether pgcm may wait longer for a slow host or disk. This is false once the administrator has set the option. */
  readonly adapts: boolean;
  /** True if `span` was calculated from the value of the option. */
  readonly isDerived?: true;
}

/** A time limit. A plain number is a fixed limit, which no option changes. */
export type Limit = Milliseconds | OptionLimit;
