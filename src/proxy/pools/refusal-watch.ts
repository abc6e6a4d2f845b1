import { isDeepStrictEqual } from 'node:util';
import {
  isSideEffect,
  MOST_REFUSED,
  type HostRefusals,
  type RoleRefusals,
} from '../../domain/cluster/refused-roles.js';
import type { Address } from '../../domain/address.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { Latest } from '../../util/tasks/latest.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';

export interface RefusalSource {
  /** The roles that PgBouncer knows. Undefined if it can also admit others. */
  known(signal: AbortSignal): Promise<ReadonlySet<string> | undefined>;
  why(primary: Address, names: readonly string[], signal: AbortSignal): Promise<RoleRefusals>;
}

export interface RefusalWatchOptions {
  readonly source: RefusalSource;
  readonly bouncers: readonly Pick<Bouncer, 'pools'>[];
  readonly primary: () => Address | undefined;
}

const RECENT: Milliseconds = 3_600_000;

/**
 * Finds the roles that have dropped out of PgBouncer's list of users. PgBouncer does not count refused logins, but it keeps
 * the pool of each role that has been used. So a role that nobody has used here is never reported.
 */
export class RefusalWatch implements Chore {
  readonly name = 'refused roles';
  readonly every = proxyRounds.roles;
  readonly refusals = new Latest<HostRefusals | undefined>(undefined);
  readonly #options: RefusalWatchOptions;
  #known: ReadonlySet<string> | undefined;
  /** For each refused role, when it was last served or had a client. */
  #usedAt = new Map<string, Milliseconds>();
  /** When each of them last had another cause than `other`. */
  #explainedAt = new Map<string, Milliseconds>();

  constructor(options: RefusalWatchOptions) {
    this.#options = options;
  }

  async look(signal: AbortSignal): Promise<void> {
    // Other parts report a primary that does not answer. The next round begins from the same state.
    await this.#look(signal).catch(() => undefined);
  }

  async #look(signal: AbortSignal): Promise<void> {
    const { source, bouncers, primary } = this.#options;
    const [address, before] = [primary(), this.#known];
    if (address === undefined) return;
    const known = await source.known(signal);
    if (known === undefined) {
      this.#publish(undefined);
      return;
    }
    if (this.#usedAt.size === 0 && before?.isSubsetOf(known) === true) {
      this.#known = known;
      return;
    }
    const now = monotonic();
    const usedAt = new Map(this.#usedAt.entries().filter(([name]) => !known.has(name)));
    const pools = await Promise.all(
      bouncers.map((one) => one.pools(signal, 'dead-too').catch(() => undefined)),
    );
    for (const { user, clients = 0 } of pools.flatMap((one) => one ?? [])) {
      if (known.has(user)) continue;
      if (clients > 0 || before?.has(user) === true) usedAt.set(user, now);
      else if (before === undefined && !usedAt.has(user)) usedAt.set(user, -Infinity);
    }
    const found = usedAt.size === 0 ? undefined : await source.why(address, [...usedAt.keys()], signal);
    const roles = (found?.roles ?? [])
      .map((role) => ({ ...role, isRecent: now - (usedAt.get(role.name) ?? -Infinity) < RECENT }))
      // A role that was closed on purpose is forgotten.
      .filter((role) => role.isRecent || isSideEffect(role) || role.cause === 'expired')
      .toSorted((one, other) => Number(isSideEffect(other)) - Number(isSideEffect(one)))
      .slice(0, MOST_REFUSED);
    // A silent PgBouncer may have the only pool of a role that has just dropped out.
    this.#known = pools.includes(undefined) ? before?.union(known) : known;
    this.#usedAt = new Map(roles.map(({ name }) => [name, usedAt.get(name) ?? -Infinity]));
    this.#explainedAt = new Map(
      roles.map(({ name, cause }) => [
        name,
        cause === 'other' ? (this.#explainedAt.get(name) ?? -Infinity) : now,
      ]),
    );
    // After a cure, the primary shows no cause, and the list of users lacks the role until its next copy.
    const shown = roles.filter(
      ({ name, cause }) =>
        cause !== 'other' || now - (this.#explainedAt.get(name) ?? -Infinity) > 3 * this.every,
    );
    this.#publish(found && shown.length > 0 ? { ...found, roles: shown } : undefined);
  }

  #publish(refusals: HostRefusals | undefined): void {
    if (!isDeepStrictEqual(refusals, this.refusals.value)) this.refusals.set(refusals);
  }
}
