import type { Address } from '../domain/address.js';
import type { Bouncer, BouncerDatabase } from '../domain/bouncer.js';
import type { Leads } from '../domain/bouncer-config.js';
import { PgcmError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';
import { abortError, sleep } from '../util/deadline.js';
import { formatDuration } from '../util/durations.js';

const VERIFY_INTERVAL: Milliseconds = 20;
/** PgBouncer needs only milliseconds for a RELOAD that it accepts. */
const VERIFY_LIMIT: Milliseconds = 1_000;

/** The address of the primary (the route) that the config file contains. */
export interface WrittenRoute {
  readonly address: Address;
  readonly leads: Leads;
  /** The version of the config file. It increases each time this process changes the file. */
  readonly version: number;
}

/** Called after each RELOAD that succeeded, because a RELOAD undoes every SET on the console. */
export type AfterReload = (bouncer: Bouncer, signal: AbortSignal) => Promise<void>;

export class BouncerReloader {
  readonly bouncer: Bouncer;
  /**
   * The version of the file at the last RELOAD. Undefined after a start, because the previous process of pgcm may have
   * written the file without a successful RELOAD.
   */
  #version: number | undefined;
  readonly #afterReload: AfterReload | undefined;

  constructor(bouncer: Bouncer, afterReload?: AfterReload) {
    this.bouncer = bouncer;
    this.#afterReload = afterReload;
  }

  /**
   * @returns a description of the first difference between PgBouncer's databases and the config file; undefined: there
   *   is no difference
   * @throws the same PgcmErrors as Bouncer
   */
  async check({ leads, address }: WrittenRoute, signal: AbortSignal): Promise<string | undefined> {
    return findMismatch(await this.bouncer.databases(signal), leads, address);
  }

  /**
   * Sends RELOAD if this process has just started, if the file has changed, or if PgBouncer does not use the addresses
   * in the file. After RELOAD, checks which addresses PgBouncer uses, because PgBouncer answers OK even if it could not
   * read the file.
   *
   * @throws the same PgcmErrors as Bouncer; `refused` if PgBouncer still does not use the addresses in the file,
   *   although RELOAD succeeded
   */
  async update(written: WrittenRoute, signal: AbortSignal): Promise<'reloaded' | 'up-to-date'> {
    const wasTold = this.#version === written.version;
    if (wasTold && (await this.check(written, signal)) === undefined) return 'up-to-date';
    await this.bouncer.reload(signal);
    this.#version = written.version;
    await this.#verify(written, signal);
    await this.#afterReload?.(this.bouncer, signal);
    return 'reloaded';
  }

  async #verify(written: WrittenRoute, signal: AbortSignal): Promise<void> {
    const deadline = monotonic() + VERIFY_LIMIT;
    for (;;) {
      const mismatch = await this.check(written, signal);
      if (mismatch === undefined) return;
      if (monotonic() >= deadline) {
        throw new PgcmError(
          'refused',
          `PgBouncer at ${this.bouncer.name}: ${formatDuration(VERIFY_LIMIT)} after RELOAD, this PgBouncer still does ` +
            `not use the primary ${written.address}: ${mismatch}. The log of PgBouncer says why it has not accepted the ` +
            'config file',
          { retryable: true },
        );
      }
      if ((await sleep(VERIFY_INTERVAL, signal)) === 'aborted') {
        throw abortError(signal, `PgBouncer at ${this.bouncer.name}: checking the result of RELOAD`);
      }
    }
  }
}

/**
 * Compares the config file with the databases that a PgBouncer shows.
 * @returns the first difference, in words; undefined: there is no difference
 */
export function findMismatch(
  databases: readonly BouncerDatabase[],
  leads: Leads,
  address: string,
): string | undefined {
  for (const [name, host] of leads.databases) {
    const shown = databases.find((database) => database.name === name);
    if (shown === undefined) return `it has no database ${name}`;
    if (shown.host !== host) return `its database ${name} leads to ${describeHost(shown)}`;
  }
  if (leads.otherwise !== undefined) {
    // When a client asks for a database without an entry, PgBouncer creates this database from the entry `*`. PgBouncer
    // does not show the database before that.
    const wrong = databases.find(({ name, host }) => !leads.named.has(name) && host !== leads.otherwise);
    return wrong && `its database ${wrong.name}, created from the entry *, leads to ${describeHost(wrong)}`;
  }
  if (leads.databases.size > 0) return undefined;
  // The config file has no entry that points to the primary. So the entry must be in an %include file. pgcm does not
  // read that file. Instead, it looks for the primary in all databases of PgBouncer.
  const found = databases.some(({ host }) => host?.split(',').includes(address) === true);
  return found ? undefined : 'none of its databases leads to the primary';
}

function describeHost({ host }: BouncerDatabase): string {
  return host ?? 'a unix socket';
}
