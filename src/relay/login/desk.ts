import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { RelayOrders } from '../orders.js';
import { askCatalog, statement } from '../state/questions.js';
import type { Backend } from '../wire/backend.js';
import { isSameTarget, type RelayTarget } from '../wire/connect.js';
import { FreeSlots } from './free-slots.js';
import type { LoginSettings } from './placeholders.js';

const MOST_POOLS = 2_000;

/** The settings of a pool's last client. The next one probably has the same, and then needs only one login. */
export interface LoginGuess {
  readonly settings: LoginSettings;
  /** What a login without settings has reported. It is true while `stampOf` stays the same. */
  readonly defaults: LoginSettings;
  readonly stamp: string;
  readonly until: Milliseconds;
}

const STAMP = statement(`SELECT concat_ws(' ', extract(epoch FROM pg_conf_load_time()), pg_is_in_recovery(),
  (SELECT oid FROM pg_database WHERE datname = current_database()),
  (SELECT rolsuper FROM pg_roles WHERE rolname = session_user),
  (SELECT sum(hashtextextended(s::text, 0)) FROM pg_db_role_setting AS s))`);

/** Changes with anything that decides the defaults of a login. */
export function stampOf(backend: Backend): Promise<string | undefined> {
  return askCatalog(backend, STAMP).then(
    (rows) => rows[0]?.[0],
    () => undefined,
  );
}

/** Forgets the entries that have not been set for the longest time. */
class Recent<T> extends Map<string, T> {
  override set(key: string, value: T): this {
    this.delete(key);
    if (this.size >= MOST_POOLS) this.delete(this.keys().next().value ?? '');
    return super.set(key, value);
  }
}

/** What the logins of one relay share. */
export class LoginDesk {
  /** The sessions that count against `mostSessions`, each with its database. */
  readonly admitted = new Map<number, string>();
  /** For each pool, what PostgreSQL has last reported to a login without settings. */
  readonly defaults = new Recent<LoginSettings>();
  readonly guesses = new Recent<LoginGuess>();
  readonly slots = new FreeSlots();
  /** For each pool, its latest login, until a client has taken that or its backend is gone. */
  readonly unclaimed = new Map<string, Promise<void>>();
  #orders: RelayOrders | undefined;
  #unproven: readonly RelayTarget[] = [];
  #unprovenUntil: Milliseconds = 0;

  follow(orders: RelayOrders): void {
    const wasPaused = this.#orders?.pauseFor !== undefined;
    const known = wasPaused ? [] : (this.#orders?.servers ?? []);
    const added = orders.servers.filter((server) => !known.some((one) => isSameTarget(one, server)));
    this.#orders = orders;
    if (added.length === 0) return;
    this.#unproven = added;
    this.#unprovenUntil = monotonic() + orders.patience;
  }

  /** A leak must not shut other databases out. So all but the one with the most sessions may exceed the limit by a fifth. */
  hasRoom(database: string, mostSessions: number): boolean {
    const { size } = this.admitted;
    if (size < mostSessions) return true;
    if (size >= mostSessions + Math.floor(mostSessions / 5)) return false;
    const groups = Map.groupBy(this.admitted.values(), (name) => name);
    const own = groups.get(database)?.length ?? 0;
    return groups.values().some(({ length }) => length > own);
  }

  /** Whether the server has taken no login since a recent pause or move. */
  mayBeStarting(server: RelayTarget): boolean {
    return monotonic() < this.#unprovenUntil && this.#unproven.some((one) => isSameTarget(one, server));
  }

  hasServed(server: RelayTarget): void {
    this.#unproven = this.#unproven.filter((one) => !isSameTarget(one, server));
  }
}
