import type { Address } from '../../domain/address.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import {
  isOutdated,
  RollbackSurges,
  type LoginMarks,
  type LoginSource,
  type PoolRenewer,
} from '../../domain/routing/renewal.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Chore } from '../../util/tasks/chores.js';
import { monotonic } from '../../util/time/clock.js';

type Renewed = Pick<Bouncer, 'name' | 'renewer' | 'hasHadPools'>;

export interface PoolRenewalOptions {
  readonly source: LoginSource;
  readonly primary: () => Address | undefined;
  /** All PgBouncers of this host. */
  readonly bouncers: readonly Renewed[];
  /** The one of them that leads to the standbys. */
  readonly readers?: Renewed | undefined;
  /** Whether clients are paused, or could not get a new connection soon. */
  readonly mustWait: () => boolean;
  readonly log: Log;
}

/** A standby gets a change after the primary, so its pools may have logged in too early. They are renewed again after this time. */
const STANDBY_DELAY: Milliseconds = 5_000;

interface BouncerDebts {
  /** The marks that its pools have been compared with. Undefined until then, because anything may have changed before. */
  marks: LoginMarks | undefined;
  /** The names of the databases to renew. */
  readonly due: Set<string>;
  /** When a name becomes due once more. */
  readonly again: Map<string, Milliseconds>;
}

/**
 * PgBouncer gives each client the settings of its pool's first login, and the prepared statements of earlier clients. This renews
 * the pools whose login would now get something else, and those whose prepared statements seem to fail.
 */
export class PoolRenewal implements Chore {
  readonly name = 'renewal of the pools';
  readonly #options: PoolRenewalOptions;
  readonly #debts: ReadonlyMap<Renewed, BouncerDebts>;
  #known: { readonly digest: string; readonly marks: LoginMarks } | undefined;
  #counted: { readonly at: Address; readonly surges: RollbackSurges } | undefined;

  constructor(options: PoolRenewalOptions) {
    this.#options = options;
    this.#debts = new Map(
      options.bouncers.map((bouncer) => [bouncer, { marks: undefined, due: new Set(), again: new Map() }]),
    );
  }

  async look(signal: AbortSignal): Promise<void> {
    const { primary, bouncers, mustWait } = this.#options;
    const hasPools = bouncers.some(({ hasHadPools }) => hasHadPools !== false);
    const address = primary();
    if (address === undefined || mustWait() || (this.#known !== undefined && !hasPools)) return;
    // Others report a primary or a PgBouncer that does not answer. What is due stays so until the next round.
    const surging = await this.#ask(address, signal).catch(() => undefined);
    const marks = this.#known?.marks;
    if (surging === undefined || marks === undefined) return;
    await Promise.allSettled(
      this.#debts.entries().map(async ([bouncer, debts]) => {
        if (bouncer.renewer === undefined) return;
        await this.#note(bouncer, bouncer.renewer, debts, { marks, surging }, signal);
        if (debts.due.size === 0 || mustWait()) return;
        const databases = await bouncer.renewer.renew([...debts.due], signal);
        for (const name of databases) debts.due.delete(name);
        if (databases.length > 0)
          this.#options.log.info(events.poolsRenewed, { bouncer: bouncer.name, databases });
      }),
    );
  }

  /** @returns the databases whose rollbacks surge */
  async #ask(primary: Address, signal: AbortSignal): Promise<ReadonlySet<string>> {
    const { source } = this.#options;
    const { digest, rollbacks } = await source.glance(primary, signal);
    if (digest !== this.#known?.digest) this.#known = { digest, marks: await source.marks(primary, signal) };
    if (this.#counted?.at !== primary) this.#counted = { at: primary, surges: new RollbackSurges() };
    return this.#counted.surges.among(rollbacks);
  }

  async #note(
    bouncer: Renewed,
    renewer: PoolRenewer,
    debts: BouncerDebts,
    { marks, surging }: { readonly marks: LoginMarks; readonly surging: ReadonlySet<string> },
    signal: AbortSignal,
  ): Promise<void> {
    const before = debts.marks;
    for (const pool of before === marks ? [] : await renewer.known(signal, 'dead-too')) {
      if (before !== undefined && !isOutdated(pool, before, marks)) continue;
      debts.due.add(pool.name);
      if (bouncer === this.#options.readers) debts.again.set(pool.name, monotonic() + STANDBY_DELAY);
    }
    debts.marks = marks;
    for (const [name, at] of debts.again) {
      if (monotonic() < at) continue;
      debts.again.delete(name);
      debts.due.add(name);
    }
    for (const { name, database } of surging.size === 0 ? [] : await renewer.preparing(signal))
      if (surging.has(database)) debts.due.add(name);
  }
}
