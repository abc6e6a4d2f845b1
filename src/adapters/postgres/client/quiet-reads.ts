import type { Client } from 'pg';

/** What makes PostgreSQL or pgaudit log a statement, and the value that turns it off. Only a superuser may set these. */
const QUIET = {
  log_statement: 'none',
  log_duration: 'off',
  log_min_duration_statement: '-1',
  log_min_duration_sample: '-1',
  log_transaction_sample_rate: '0',
  'pgaudit.log': 'none',
};

/** pgcm's statements are not the slow queries of the application either. */
const STOP_LOGGING = Object.entries({ ...QUIET, 'pg_stat_statements.track': 'none' })
  .map(([name, value]) => `SET ${name}=${value}`)
  .join(';');

const RESUME_LOGGING = Object.keys(QUIET)
  .map((name) => `RESET ${name}`)
  .join(';');

const TEXTS_AND_COMMENTS = /\bE'(?:[^'\\]|\\[^]|'')*'|'[^']*'|"[^"]*"|--.*|\/\*[^]*?\*\//gi;

/** SET changes only the session. */
const READING_STATEMENT = /^\s*((SELECT|WITH|SHOW|SET)\b|$)/i;

const READING_FUNCTION =
  'is_|has_|get_|stat_get_|stat_file|current_(wal|snapshot)|last_|control_|ls_|walfile_|wal_lsn_|size_|\\w+_size|' +
  'backend_pid|blocking_pids|lock_status|prepared_xact|conf_load_time|postmaster_start_time|\\w+_actual_version|snapshot_';

/** A function of PostgreSQL counts as a change unless it is known to read. */
const CHANGE = new RegExp(
  `\\b(INSERT|UPDATE|DELETE|MERGE|INTO)\\b|\\b(pg_(?!${READING_FUNCTION})\\w+|setval|nextval|lo_\\w+|txid_current)\\s*\\(`,
  'i',
);

/** Whether pgcm's own SQL certainly changes nothing. */
export function onlyReads(sql: string): boolean {
  const code = sql.replace(TEXTS_AND_COMMENTS, ' ');
  return !CHANGE.test(code) && code.split(';').every((statement) => READING_STATEMENT.test(statement));
}

/**
 * Keeps the reads of a superuser's session out of PostgreSQL's log. Every other statement is logged as the administrator
 * has configured it. Settings sent at login would save a line, but RESET could not take them back.
 */
export class QuietReads {
  readonly #client: Client;
  #isSuperuser = false;
  #isInTransaction = false;
  #isQuiet = false;
  /** A session that turns the log off by itself does so for a password, and RESET would undo that. */
  #logsByItself = false;
  #last: Promise<unknown> = Promise.resolve();

  constructor(client: Client) {
    this.#client = client;
    client.connection.on('parameterStatus', (status: { parameterName: string; parameterValue: string }) => {
      if (status.parameterName === 'is_superuser') this.#isSuperuser = status.parameterValue === 'on';
    });
    client.connection.prependListener('readyForQuery', ({ status }: { status: string }) => {
      this.#isInTransaction = status !== 'I';
    });
  }

  /** Calls `send` after all earlier statements, so that none of them can turn the log off in between. */
  run<T>(sql: string, send: () => Promise<T>): Promise<T> {
    const result = this.#last.then(() => this.#prepareFor(sql)).then(send);
    this.#last = result.catch(() => undefined);
    return result;
  }

  async #prepareFor(sql: string): Promise<void> {
    this.#logsByItself ||= /\bSET log_statement\b/.test(sql);
    // A transaction stays in the log as a whole. After an error in it, RESET would fail.
    const isQuiet = this.#isSuperuser && !this.#isInTransaction && !this.#logsByItself && onlyReads(sql);
    if (isQuiet === this.#isQuiet) return;
    await this.#client.query(isQuiet ? STOP_LOGGING : RESUME_LOGGING);
    this.#isQuiet = isQuiet;
  }
}
