/**
 * The reasons to change a setting of PgBouncer for a while. Of several wishes for one setting, the first in this list
 * wins. A pause comes first, because it must fail no statement.
 */
export const overrideOwners = [
  'outage',
  'pool-growth',
  'login-retry',
  'renewal',
  'idle-pools',
  'closing-sessions',
  'outdated-sessions',
  'overdue-clients',
  'refused-logins',
  'pool-keeper',
  'after-outage',
] as const;

export type OverrideOwner = (typeof overrideOwners)[number];

/** For each setting a value, or a function that derives it from the usual value. */
export type Wishes = Readonly<Record<string, string | ((usual: string) => string)>>;

/**
 * The temporary settings of one PgBouncer. A setting without a wish has its usual value, which comes from the file, from
 * PgBouncer's default, or from an administrator's SET.
 *
 * The methods throw like those of `Bouncer`. The wish or its withdrawal counts all the same, and takes effect with the
 * owner's next call, or with `reconcile`.
 */
export interface Overrides {
  /** Replaces the wishes of this owner. Repeating them repairs what a RELOAD or a restart has undone. */
  declare(owner: OverrideOwner, wishes: Wishes, signal: AbortSignal): Promise<void>;
  /** Sends no command if there is nothing to undo. */
  withdraw(owner: OverrideOwner, signal: AbortSignal): Promise<void>;
  /** `pending` means that the owner's last call has not succeeded yet. */
  stateOf(owner: OverrideOwner): 'none' | 'pending' | 'declared';
  /** All settings, as they would be without any wish. */
  read(signal: AbortSignal): Promise<{ readonly usual: ReadonlyMap<string, string> }>;
  /** Brings PgBouncer in line with the wishes. Sends no command if nothing is declared or pending. */
  reconcile(signal: AbortSignal): Promise<void>;
}
