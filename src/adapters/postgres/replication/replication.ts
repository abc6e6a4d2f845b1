import type {
  ReplicationControl,
  ReplicationSnapshot,
  ReplicationSession,
  TestRow,
} from '../../../domain/replication/replication.js';
import {
  Connection,
  placeOf,
  SpareConnection,
  withConnection,
  type PostgresOptions,
} from '../client/connection.js';
import { LockedSession } from './locked-session.js';
import { readReplicationSnapshot } from './replication-snapshot.js';
import { verdictOf } from '../../../domain/checks/server-access.js';
import { failureOf } from '../process/waits.js';
import { pingPostmaster } from '../client/login-probes.js';
import { runWithDeadline } from '../../../util/time/deadline.js';

/** Monitors the walsenders of the local PostgreSQL server, and manages its synchronous_standby_names. */
export class PostgresReplication implements ReplicationControl {
  readonly #options: PostgresOptions;
  readonly #spare: SpareConnection;

  constructor(options: PostgresOptions) {
    this.#options = options;
    this.#spare = new SpareConnection(options);
  }

  keepReady(): void {
    this.#spare.keep();
  }

  connect(signal: AbortSignal): Promise<ReplicationSession> {
    return LockedSession.connect(this.#options, signal, this.#spare.take());
  }

  async lookAnew(signal: AbortSignal, kept?: Pick<ReplicationSession, 'look'>): Promise<ReplicationSnapshot> {
    const options = this.#options;
    try {
      return await withConnection(options, options.timeout, signal, (connection) =>
        readReplicationSnapshot(connection, placeOf(options)),
      );
    } catch (error) {
      const failure = failureOf(error, options);
      // A postmaster that cannot fork closes the connection. Unlike a dead one, it answers below.
      if (kept === undefined || (verdictOf(failure) !== 'serves' && failure.cause !== 'closed')) throw error;
      const snapshot = await kept.look(signal);
      await runWithDeadline(placeOf(options), options.timeout, signal, (on) => pingPostmaster(options, on));
      // If a crash or a shutdown has ended the walsenders, the postmaster has told this session to end by now.
      await kept.look(signal);
      return snapshot;
    }
  }

  testRow(signal: AbortSignal): Promise<TestRow> {
    return CommittedRow.connect(this.#options, signal);
  }
}

/**
 * Begins a test transaction, whose COMMIT shows whether commits wait for standbys. A commit can wait only if its
 * transaction has an XID and has written WAL. pg_logical_emit_message() ensures both, without changing any data.
 */
const BEGIN_TEST_WRITE = `BEGIN; SET LOCAL synchronous_commit = on; SELECT pg_logical_emit_message(true, 'pgcm', 'test row')`;

class CommittedRow implements TestRow {
  readonly #connection: Connection;
  #pid = 0;
  #acknowledged = true;

  private constructor(options: PostgresOptions) {
    this.#connection = Connection.start(options, () => (this.#acknowledged = true));
  }

  static async connect(options: PostgresOptions, signal: AbortSignal): Promise<CommittedRow> {
    const row = new CommittedRow(options);
    await row.#connection.withTimeout(signal, async () => {
      await row.#connection.ready();
      const [answer] = await row.#connection.query('SELECT pg_backend_pid() AS pid');
      row.#pid = Number(answer?.['pid']);
    });
    return row;
  }

  get pid(): number {
    return this.#pid;
  }

  get acknowledged(): boolean {
    return this.#acknowledged;
  }

  async commit(signal: AbortSignal): Promise<void> {
    await this.#connection.withTimeout(signal, () => this.#connection.query(BEGIN_TEST_WRITE));
    this.#acknowledged = false;
    // Set `acknowledged` even if the COMMIT fails. The flag only means that the COMMIT no longer waits for standbys.
    // The COMMIT has no timeout. If it never returns, the caller ends the wait with `close()`.
    const onAnswer = (): void => void (this.#acknowledged = true);
    this.#connection.query('COMMIT').then(onAnswer, onAnswer);
  }

  close(): void {
    this.#connection.destroy();
  }
}
