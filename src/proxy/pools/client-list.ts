import { randomUUID } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { isDeepStrictEqual } from 'node:util';
import type { Address } from '../../domain/address.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import {
  usersIn,
  whyNotListed,
  type ClientCopy,
  type ClientRole,
  type ShutOut,
} from '../../domain/routing/client-names.js';
import { REVISION_ROW } from '../../domain/cluster/services.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { writeConfigFile } from '../../adapters/templates/replace-file.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { endRefusedWaits } from '../holding/refused-logins.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';
import { monotonic } from '../../util/time/clock.js';
import { describeError, hasCode } from '../../domain/errors.js';
import type { WaitingClients } from '../../util/tasks/waiting-clients.js';

export interface CopiedRules {
  readonly isWritten: boolean;
  /** Why the rules may be outdated. The file still admits only the given roles. */
  readonly error?: Error | undefined;
}

export interface ClientListOptions {
  /** auth_file of PgBouncer. */
  readonly file: string;
  /** The user with which pgcm controls PgBouncer. */
  readonly admin: ClientRole;
  readonly bouncers: readonly Bouncer[];
  /** The address of the primary, or undefined if it is unknown. */
  readonly primary: () => Address | undefined;
  /** Changes when `primary` does. */
  readonly route?: Pick<Latest<unknown>, 'onNext'>;
  /** Queries the primary for the login roles of the clients, and for the roles and databases with a reserved name. */
  readonly ask: (primary: Address, signal: AbortSignal) => Promise<readonly (ClientRole | ShutOut)[]>;
  /** The values of admin_users on all endpoints. */
  readonly consoleUsers?: ((signal: AbortSignal) => Promise<readonly string[]>) | undefined;
  /** Copies the rules of the primary's pg_hba.conf to PgBouncer's auth_hba_file, if it has one. */
  readonly copyRules?:
    | ((
        primary: Address,
        roles: readonly ClientRole[],
        signal: AbortSignal,
        change?: string,
      ) => Promise<CopiedRules>)
    | undefined;
  /** Follows the commands' announcements of new roles or rules. Each begins a round, which then confirms it. */
  readonly changes?: ((onChange: (change: string) => void, signal: AbortSignal) => Promise<void>) | undefined;
  /** Called after each round, so that `ask` and `copyRules` can share a login. */
  readonly logOut?: () => void;
  /** Reapplies the settings that pgcm made with SET on PgBouncer's admin console. Each RELOAD resets those settings. */
  readonly afterReload: (bouncer: Bouncer, signal: AbortSignal) => Promise<void>;
  readonly waitingClients?: WaitingClients;
  /** Whether the proxy makes clients wait on purpose. Without this function, no waiting client is disconnected. */
  readonly isPaused?: () => boolean;
  /** How often the roles are copied; by default every 5 s. */
  readonly interval?: Milliseconds;
  readonly log: Log;
}

/** A warning is logged, and the host counts as outdated, after this many failures in a row. */
const FAILURES_BEFORE_WARNING = 4;

/** While a command waits, the host counts as outdated sooner. */
const FAILURES_WHILE_AWAITED = 2;

const MOST_SHUT_OUT = 10;

/** The clients of a dropped role leave soon, so only the newest such roles are remembered. */
const MOST_DROPPED = 1_000;

const SLOW_LOGIN: Milliseconds = 1_000;

/**
 * Copies the roles and their password hashes from PostgreSQL to PgBouncer. pgcm does not use auth_query: PgBouncer
 * would query PostgreSQL at each login, so nobody could log in during a switchover.
 */
export class ClientList implements Service {
  readonly name = 'list of clients';
  /** The first roles and databases that clients cannot use, because of their names. */
  readonly shutOut = new Latest<readonly ShutOut[]>([]);
  /** True until the PgBouncers that run have got the roles from this process. */
  readonly awaitsRoles = new Latest(true);
  /** The last change of `pgcm database` that all PgBouncers have read. */
  readonly revision = new Latest<number | undefined>(undefined);
  readonly copy = new Latest<ClientCopy>({ mode: 'rounds' });
  readonly #options: ClientListOptions;
  /**
   * The PgBouncers that have not read the current file. The proxy sends RELOAD to PgBouncer at startup, so this set
   * starts empty. A needless second RELOAD can cause errors for clients: see docs/developers/architecture.md.
   */
  readonly #outdated = new Set<Bouncer>();
  /** The roles that have lost a password since this process started, the oldest first. */
  readonly #changed = new Set<string>();
  #secrets: ReadonlyMap<string, string> = new Map();
  /** The roles that the rules in a PgBouncer may admit. Undefined until the first round has read them from the file. */
  #admissible: ReadonlySet<string> | undefined;
  /** The password of the roles that are about to leave the file. Nobody knows it. */
  readonly #unknownSecret = randomUUID();
  /** The last announced change. */
  #announced: string | undefined;
  #failures = 0;
  /** Since when the primary owes an answer. A timeout does not end that. */
  #waitingSince: Milliseconds | undefined;

  constructor(options: ClientListOptions) {
    this.#options = options;
  }

  /** While the pools have connections, each round logs in anew. So it shows whether PgBouncer could replace a connection now. */
  get areLoginsSlow(): boolean {
    return this.#waitingSince !== undefined && monotonic() - this.#waitingSince >= SLOW_LOGIN;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { interval = proxyRounds.roles, primary, route, changes, waitingClients, log } = this.#options;
    const wake = new WakeUp();
    // Only for the first route. A later one has the same roles, and a login would compete with the waiting clients.
    if (primary() === undefined) route?.onNext(() => wake.now());
    const onError = (error: string, failures: number): void => {
      const text = 'pgcm could not copy the roles of the clients to PgBouncer. New roles cannot log in yet';
      if (failures === FAILURES_BEFORE_WARNING) log.warn(events.clientListError, { error }, text);
    };
    // A few failures are normal during a switchover, so do not warn at the first one.
    const schedule = { interval: onBeat(interval), onError, reportFrom: FAILURES_BEFORE_WARNING };
    const onChange = (change: string): void => {
      if (change === this.#announced) return;
      this.#announced = change;
      this.#report({ mode: 'told' });
      wake.now();
    };
    await Promise.all([
      changes?.(onChange, signal),
      periodically({ ...schedule, waitingClients, wake, first: 'at once' }, signal, () =>
        this.#round(signal),
      ),
    ]);
  }

  #report(news: Partial<ClientCopy>): void {
    const next = { ...this.copy.value, ...news };
    if (!isDeepStrictEqual(next, this.copy.value)) this.copy.set(next);
  }

  async #round(signal: AbortSignal): Promise<void> {
    const { primary, isPaused, logOut } = this.#options;
    // Only a round that begins after an announcement is sure to find its change.
    const [address, change] = [primary(), this.#announced];
    if (address === undefined) return;
    try {
      await this.#update(address, signal);
      this.#failures = 0;
      if (this.#outdated.size === 0) this.#report({ change, error: undefined });
    } catch (error) {
      // Other findings report a primary that is moving or lost.
      this.#failures = isPaused?.() === true ? 0 : this.#failures + 1;
      const isAwaited = this.copy.value.change !== undefined && this.copy.value.change !== change;
      if (this.#failures >= (isAwaited ? FAILURES_WHILE_AWAITED : FAILURES_BEFORE_WARNING))
        this.#report({ error: describeError(error) });
      throw error;
    } finally {
      logOut?.();
    }
  }

  async #update(address: Address, signal: AbortSignal): Promise<void> {
    const { file, admin, bouncers, copyRules } = this.#options;
    const found = await this.#admitted(address, signal);
    const roles = found.filter(({ name }) => name !== REVISION_ROW);
    const leaving = await this.#leaving(roles);
    const outdate = (): void => {
      for (const bouncer of bouncers) this.#outdated.add(bouncer);
    };
    if ((await writeConfigFile(file, fileOf([admin, ...roles, ...leaving]), signal)) === 'written') outdate();
    // An error in pg_hba.conf must not keep new passwords from PgBouncer.
    const [rules] = await Promise.allSettled([copyRules?.(address, roles, signal, this.#announced)]);
    if (rules.status === 'fulfilled' && rules.value?.isWritten === true) outdate();
    this.#noteChanges(roles);
    // A PgBouncer that is down must not keep the new passwords from the others.
    const results = await Promise.allSettled(bouncers.map((bouncer) => this.#serve(bouncer, signal)));
    if (this.awaitsRoles.value) this.awaitsRoles.set(false);
    if (leaving.length > 0 && rules.status === 'fulfilled' && this.#outdated.size === 0) {
      await writeConfigFile(file, fileOf([admin, ...roles]), signal);
      this.#admissible = new Set(roles.map(({ name }) => name));
    }
    if (rules.status === 'rejected') throw rules.reason;
    if (rules.value?.error !== undefined) throw rules.value.error;
    for (const result of results) if (result.status === 'rejected') throw result.reason;
    const revision = Number(found.find(({ name }) => name === REVISION_ROW)?.secret) || undefined;
    if (this.#outdated.size === 0 && revision !== this.revision.value) this.revision.set(revision);
  }

  /**
   * PgBouncer reads its list of users by itself, but its rules only at a RELOAD, which a pause delays. Before 1.26.2, it
   * accepts an empty password for a role that has left the list. So such a role stays there until no rule admits it.
   */
  async #leaving(roles: readonly ClientRole[]): Promise<readonly ClientRole[]> {
    const { file, admin, copyRules } = this.#options;
    if (copyRules === undefined) return [];
    const present = new Set(roles.map(({ name }) => name));
    const before =
      this.#admissible ??
      new Set(usersIn(await readFile(file, 'utf8').catch(() => '')).map(({ name }) => name));
    this.#admissible = before.union(present);
    const names = [...before.difference(present)].filter((name) => name !== admin.name);
    return names.map((name) => ({ name, secret: this.#unknownSecret }));
  }

  async #admitted(primary: Address, signal: AbortSignal): Promise<readonly ClientRole[]> {
    const { admin, ask, consoleUsers } = this.#options;
    this.#waitingSince ??= monotonic();
    const found = await ask(primary, signal).catch((error: unknown) => {
      if (!hasCode(error, 'timed-out')) this.#waitingSince = undefined;
      throw error;
    });
    this.#waitingSince = undefined;
    const reserved = [admin.name, ...((await consoleUsers?.(signal)) ?? [])];
    const [roles, shutOut] = [[] as ClientRole[], [] as ShutOut[]];
    for (const one of found) {
      const why = 'why' in one ? one.why : whyNotListed(one, reserved);
      if (why !== undefined) shutOut.push({ name: one.name.slice(0, 128), why });
      else if ('secret' in one) roles.push(one);
    }
    // A site's own pgcm.clients() may list a role whose name begins with pgcm.
    const isShutOut = ({ name, why }: ShutOut): boolean =>
      why !== 'own-prefix' || !roles.some((role) => role.name === name);
    this.shutOut.set(shutOut.filter(isShutOut).slice(0, MOST_SHUT_OUT));
    return roles;
  }

  #noteChanges(roles: readonly ClientRole[]): void {
    const secrets = new Map(roles.map(({ name, secret }) => [name, secret]));
    for (const [role, secret] of this.#secrets) {
      if (secrets.get(role) === secret) continue;
      this.#changed.delete(role);
      this.#changed.add(role);
      if (!secrets.has(role)) continue;
      const text =
        'the password of this role has changed. Until a client logs in with it on a port, the PgBouncer of that port ' +
        'cannot open new connections to PostgreSQL for the clients that are already connected';
      this.#options.log.info(events.clientListPassword, { role }, text);
    }
    this.#secrets = secrets;
    const dropped = [...this.#changed].filter((role) => !secrets.has(role));
    for (const role of dropped.slice(0, -MOST_DROPPED)) this.#changed.delete(role);
  }

  async #serve(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    const { afterReload, isPaused, log } = this.#options;
    // A RELOAD would undo the settings of a pause, and waiting clients are normal then.
    if (isPaused?.() === true) return;
    if (this.#outdated.has(bouncer)) {
      await bouncer.reload(signal);
      await afterReload(bouncer, signal);
      this.#outdated.delete(bouncer);
    }
    if (this.#changed.size === 0 || isPaused?.() !== false) return;
    for (const role of await endRefusedWaits(bouncer, this.#changed, signal)) {
      const text =
        'pgcm has disconnected waiting clients of this role, so that they log in with its new password';
      log.warn(events.clientListPassword, { role, bouncer: bouncer.name }, text);
    }
  }
}

function fileOf(roles: readonly ClientRole[]): string {
  return roles.map(({ name, secret }) => `${quote(name)} ${quote(secret)}\n`).join('');
}

function quote(text: string): string {
  return `"${text.replace(/"/g, '""')}"`;
}
