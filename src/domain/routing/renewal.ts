import type { Address } from '../address.js';

/** A pool that PgBouncer remembers, even if it has no connection now. */
export interface KnownPool {
  /** The name of the database in PgBouncer. */
  readonly name: string;
  /** Its name in PostgreSQL. */
  readonly database: string;
  readonly user: string;
  /** Whether its clients share backends. Otherwise each has a session. */
  readonly isPooled: boolean;
}

/** Makes one PgBouncer forget what PostgreSQL has told its pools. The methods throw like those of `Bouncer`. */
export interface PoolRenewer {
  /** @param which `dead-too` adds the pools whose login was once found closed. That role may be back, and have used them. */
  known(signal: AbortSignal, which?: 'dead-too'): Promise<readonly KnownPool[]>;
  /** The pools whose shared backends keep prepared statements for their clients. */
  preparing(signal: AbortSignal): Promise<readonly KnownPool[]>;
  /**
   * Makes the pools of these databases log in anew. Sessions and open transactions keep their backends.
   * @param names the names in PgBouncer
   * @returns those that are done. The others could not be renewed without harm now.
   */
  renew(names: readonly string[], signal: AbortSignal): Promise<readonly string[]>;
}

/** For each subject, a text that changes with whatever it contributes to a login. */
export interface LoginMarks {
  readonly cluster: string;
  readonly databases: ReadonlyMap<string, string>;
  readonly roles: ReadonlyMap<string, string>;
}

export interface LoginGlance {
  /** Changes whenever the `LoginMarks` may have. */
  readonly digest: string;
  /** How many transactions each database has rolled back. */
  readonly rollbacks: ReadonlyMap<string, number>;
}

/** Asks the primary. A glance is cheap enough for every round. */
export interface LoginSource {
  glance(primary: Address, signal: AbortSignal): Promise<LoginGlance>;
  marks(primary: Address, signal: AbortSignal): Promise<LoginMarks>;
}

/** A dropped role outdates nothing. PgBouncer refuses its logins anyway, and the other roles of its database are not concerned. */
export const isOutdated = (pool: KnownPool, before: LoginMarks, now: LoginMarks): boolean =>
  before.cluster !== now.cluster ||
  before.databases.get(pool.database) !== now.databases.get(pool.database) ||
  (now.roles.has(pool.user) && before.roles.get(pool.user) !== now.roles.get(pool.user));

const ROUNDS_REMEMBERED = 60;

/** So many recent rounds may have had a surge without hiding the next one. This also bounds the renewals of a minute. */
const UNUSUAL_ROUNDS = 3;

/**
 * Finds the databases whose rollbacks have more than doubled. After a migration, each use of an outdated prepared statement
 * is one. No other sign of that is visible from another database.
 */
export class RollbackSurges {
  #last: ReadonlyMap<string, { readonly total: number; readonly rounds: readonly number[] }> = new Map();

  /** Call this once in a round, with the totals of the same server. */
  among(totals: LoginGlance['rollbacks']): ReadonlySet<string> {
    const surging = new Set<string>();
    this.#last = new Map(
      totals.entries().map(([database, total]) => {
        const { total: before, rounds } = this.#last.get(database) ?? { total, rounds: [] };
        const count = Math.max(0, total - before);
        const usual = rounds.toSorted((one, other) => other - one)[UNUSUAL_ROUNDS] ?? 0;
        if (count > 2 * usual) surging.add(database);
        return [database, { total, rounds: [...rounds, count].slice(-ROUNDS_REMEMBERED) }];
      }),
    );
    return surging;
  }
}
