import type { KeptRoles } from '../../adapters/postgres/roles/host-roles.js';
import type { HostLogins } from '../../domain/cluster/host-logins.js';
import type { HostRecords } from '../../domain/cluster/hosts.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { LogOnce } from '../../util/tasks/log-once.js';

export interface HostRoleKeeperOptions {
  readonly follow: (onChange: (read: () => HostLogins) => void, signal: AbortSignal) => Promise<void>;
  /** @throws PgcmError if the local PostgreSQL does not answer */
  readonly apply: (logins: HostLogins, mayWrite: boolean, signal: AbortSignal) => Promise<KeptRoles>;
  readonly log: Log;
}

/** A standby looks once more after a change, because a host can log in there until the revocation is replayed. */
const ROUNDS_OF_STANDBY = 3;

/**
 * Keeps the hosts' roles in PostgreSQL as etcd lists them. The primary compares the two in each round, so that neither a
 * failover nor a restore can bring back a role, or lose one.
 */
export class HostRoleKeeper {
  readonly #options: HostRoleKeeperOptions;
  readonly #problems = new LogOnce();
  #read: (() => HostLogins) | undefined;
  #applied = '';
  #roundsLeft = 0;

  constructor(options: HostRoleKeeperOptions) {
    this.#options = options;
  }

  follow(onChange: () => void, signal: AbortSignal): Promise<void> {
    return this.#options.follow((read) => {
      this.#read = read;
      onChange();
    }, signal);
  }

  /** @throws PgcmError `invalid-answer` if a record in etcd is unreadable */
  async keep({ removed }: HostRecords, isPrimary: boolean, signal: AbortSignal): Promise<void> {
    const { apply, log } = this.#options;
    const stored = this.#read?.();
    // No host has a role yet, or etcd was emptied. Then the roles in PostgreSQL are the better account.
    if (stored === undefined || (stored.hosts.length === 0 && !stored.isSharedClosed)) return;
    // A request of the host can cross its removal, and write the record again.
    const gone = new Set(removed.flatMap(({ kind, identity }) => (kind === 'app' ? [identity] : [])));
    const hosts = stored.hosts.filter(({ kind, identity }) => kind !== 'app' || !gone.has(identity));
    const logins = { ...stored, hosts };
    const wanted = JSON.stringify(logins);
    if (wanted !== this.#applied) [this.#applied, this.#roundsLeft] = [wanted, ROUNDS_OF_STANDBY];
    if (!isPrimary && this.#roundsLeft === 0) return;
    // Other parts report a PostgreSQL that does not answer.
    const kept = await apply(logins, isPrimary, signal).catch(() => undefined);
    if (kept === undefined) return;
    this.#roundsLeft = Math.max(0, this.#roundsLeft - 1);
    for (const change of kept.done)
      log.info(events.hostRoles, { change }, "pgcm has changed the hosts' roles");
    if (kept.problems.length === 0) this.#problems.settle('roles');
    for (const error of kept.problems.filter((one) => this.#problems.isNew('roles', one)))
      log.warn(events.nativeError, { error }, "pgcm could not change the hosts' roles, and tries again");
  }
}
