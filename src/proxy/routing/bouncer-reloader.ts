import type { Address } from '../../domain/address.js';
import type { Bouncer, BouncerDatabase } from '../../domain/routing/bouncer.js';
import type { PrimaryDatabases } from '../../domain/routing/bouncer-config.js';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatDuration } from '../../domain/spans.js';
import { until } from '../../util/time/until.js';

const VERIFY_INTERVAL: Milliseconds = 20;
/** How long to wait for a RELOAD to take effect. A successful RELOAD takes only milliseconds. */
const VERIFY_LIMIT: Milliseconds = 1_000;

/** The route (the primary's address) as it was written to PgBouncer's config file. */
export interface WrittenRoute {
  readonly address: Address;
  readonly leads: PrimaryDatabases;
  /** The version of the config file. It increases each time this process changes the file. */
  readonly version: number;
  /** Set if the file may rightly have no database that points to `address`. */
  readonly mayLeadNowhere?: boolean;
}

/** Runs once PgBouncer uses the addresses that a RELOAD has brought. */
export type AfterReload = (bouncer: Bouncer, signal: AbortSignal) => Promise<void>;

export class BouncerReloader {
  readonly bouncer: Bouncer;
  /**
   * The version of the config file at the last RELOAD. It starts as undefined to force a first RELOAD, because the
   * previous pgcm process may have written the file without reloading PgBouncer.
   */
  #version: number | undefined;
  readonly #afterReload: AfterReload | undefined;

  constructor(bouncer: Bouncer, afterReload?: AfterReload) {
    this.bouncer = bouncer;
    this.#afterReload = afterReload;
  }

  /**
   * @returns a description of the first difference between PgBouncer's databases and the config file, or undefined if
   * they match
   * @throws the same PgcmErrors as Bouncer
   */
  async check(
    { leads, address, mayLeadNowhere }: WrittenRoute,
    signal: AbortSignal,
  ): Promise<string | undefined> {
    const databases = await this.bouncer.databases(signal);
    if (mayLeadNowhere === true && leads.databases.size === 0 && leads.otherwise === undefined)
      return undefined;
    return findMismatch(databases, leads, address);
  }

  /**
   * Sends RELOAD if this process has just started, if the config file has changed, or if PgBouncer does not use the
   * addresses in the file. After RELOAD, checks which addresses PgBouncer uses, because PgBouncer answers OK even if it
   * could not read the file.
   *
   * @throws PgcmError with the code `refused` if RELOAD succeeded, but PgBouncer still does not use the addresses in
   * the file. Errors from the methods of Bouncer are passed on.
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
    let mismatch: string | undefined;
    const matches = async (): Promise<boolean> =>
      (mismatch = await this.check(written, signal)) === undefined;
    const what = `PgBouncer at ${this.bouncer.name}: checking the result of RELOAD`;
    if (await until(matches, { what, every: VERIFY_INTERVAL, limit: VERIFY_LIMIT }, signal)) return;
    throw new PgcmError(
      'refused',
      `PgBouncer at ${this.bouncer.name} did not switch to the primary ${written.address} ` +
        `within ${formatDuration(VERIFY_LIMIT)} after RELOAD: ${mismatch ?? ''}. ` +
        'The log of PgBouncer says why it has not accepted the config file',
      { retryable: true },
    );
  }
}

/**
 * Compares the config file with the databases that a PgBouncer shows.
 * @returns a description of the first difference, or undefined if they match
 */
export function findMismatch(
  databases: readonly BouncerDatabase[],
  leads: PrimaryDatabases,
  address: string,
): string | undefined {
  for (const [name, host] of leads.databases) {
    const shown = databases.find((database) => database.name === name);
    if (shown === undefined) return `it has no database ${name}`;
    if (shown.host !== host) return `its database ${name} points to ${describeHost(shown)}`;
  }
  if (leads.otherwise !== undefined) {
    // When a client asks for a database without an entry, PgBouncer creates an entry for it from the wildcard entry
    // `*`. SHOW DATABASES lists only the entries created so far, so only those can be checked.
    const wrong = databases.find(({ name, host }) => !leads.named.has(name) && host !== leads.otherwise);
    return wrong && `its database ${wrong.name}, created from the entry *, points to ${describeHost(wrong)}`;
  }
  if (leads.databases.size > 0) return undefined;
  // The config file itself has no entry for the primary. The entry may be in an %include file, which pgcm does not
  // read. So only check that at least one row of SHOW DATABASES points to the primary.
  const found = databases.some(({ host }) => host?.split(',').includes(address) === true);
  return found ? undefined : 'none of its databases points to the primary';
}

function describeHost({ host }: BouncerDatabase): string {
  return host ?? 'a unix socket';
}
