import type { Address } from '../../domain/address.js';
import type { RemoteMembers } from '../../domain/cluster/cluster.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { PostgresInspection, WalSender } from '../../domain/checks/inspection.js';
import type { Probe, SessionsOrder, Terminated } from '../../domain/cluster/node-api.js';
import type { Postgres, PostgresState } from '../../domain/postgres.js';
import type { Milliseconds } from '../../domain/time.js';

/** The operations that need a login to PostgreSQL. */
export type Sql = Pick<Postgres, 'inspect' | 'checkpoint' | 'terminate' | 'endSessions'>;

export interface MemberPostgresOptions {
  readonly member: string;
  readonly members: Pick<RemoteMembers, 'probe' | 'inspect'>;
  /**
   * Returns the member's address.
   * @throws PgcmError if the address is unknown, or is outside the networks listed in the option `route-allow`
   */
  readonly address: () => Address;
  /** Returns an SQL client for a server. This option is undefined if pgcm has no PostgreSQL credentials. */
  readonly sql: ((address: Address, port: number) => Sql) | undefined;
}

/**
 * Gives access to the PostgreSQL server of a remote member. The cluster manager reports the state of the server. pgcm
 * uses SQL only to list open transactions, run checkpoints and terminate sessions.
 */
export class MemberPostgres implements Omit<Postgres, 'replication' | 'dataDirectory'> {
  readonly #options: MemberPostgresOptions;

  constructor(options: MemberPostgresOptions) {
    this.#options = options;
  }

  state(signal: AbortSignal): Promise<PostgresState> {
    return this.probe(signal);
  }

  probe(signal: AbortSignal): Promise<Probe> {
    const { member, members } = this.#options;
    return members.probe(member, signal);
  }

  async senders(signal: AbortSignal): Promise<readonly WalSender[]> {
    const { member, members } = this.#options;
    return (await members.inspect(member, signal)).senders;
  }

  async inspect(signal: AbortSignal): Promise<PostgresInspection> {
    const { member, members } = this.#options;
    const { port, ...found } = await members.inspect(member, signal);
    if (found.inRecovery) return { ...found, transactions: [] };
    try {
      const { transactions } = await this.#sql(port).inspect(signal);
      return { ...found, transactions };
    } catch (error) {
      if (signal.aborted) throw error;
      return { ...found, transactions: [], withoutRole: describeError(error) };
    }
  }

  async checkpoint(signal: AbortSignal): Promise<void> {
    await (await this.#sqlNow(signal)).checkpoint(signal);
  }

  async terminate(olderThan: Milliseconds, signal: AbortSignal): Promise<readonly Terminated[]> {
    return await (await this.#sqlNow(signal)).terminate(olderThan, signal);
  }

  async endSessions(order: SessionsOrder, signal: AbortSignal): Promise<readonly number[]> {
    return await (await this.#sqlNow(signal)).endSessions(order, signal);
  }

  /** Where the server listens now. */
  async place(signal: AbortSignal): Promise<{ readonly address: Address; readonly port: number }> {
    const { member, members, address } = this.#options;
    return { port: (await members.inspect(member, signal)).port, address: address() };
  }

  async #sqlNow(signal: AbortSignal): Promise<Sql> {
    const { member, members } = this.#options;
    return this.#sql((await members.inspect(member, signal)).port);
  }

  #sql(port: number): Sql {
    const { sql, address } = this.#options;
    if (sql !== undefined) return sql(address(), port);
    throw new PgcmError(
      'refused',
      'pgcm cannot log in to PostgreSQL, because postgres-password-file is not set',
    );
  }
}
