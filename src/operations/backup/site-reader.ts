import { isDeepStrictEqual } from 'node:util';
import type { BouncerAccess } from '../../domain/routing/bouncer-access.js';
import { PgcmError } from '../../domain/errors.js';
import type { Spec } from '../../domain/operations/spec.js';
import { textOf, withConnection, type Row } from '../../adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { findPostmaster } from '../../adapters/postgres/process/processes.js';
import { readRuleFiles, type RuleFiles, type RulePaths } from './rule-files.js';
import { siteText } from './site-record.js';

/** What only the configuration of this host says. */
export interface HostFacts {
  readonly syncMode: 'async' | 'strict';
  readonly syncStandbys: number;
  readonly bouncer: (signal: AbortSignal) => Promise<BouncerAccess | undefined>;
}

/** Makes the record of the site. As long as nothing changes, it only reads a few files. */
export class SiteReader {
  readonly #options: ServerOptions;
  readonly #host: HostFacts;
  #paths: (RulePaths & { readonly pid: number | undefined }) | undefined;
  #valid: RuleFiles | undefined;

  constructor(options: ServerOptions, host: HostFacts) {
    this.#options = options;
    this.#host = host;
  }

  async read(spec: Spec, signal: AbortSignal): Promise<string> {
    const { syncMode, syncStandbys, bouncer } = this.#host;
    // In the new cluster's spec, a default would override the options of its hosts.
    return siteText({
      syncMode: spec.syncMode ?? (syncMode === 'async' ? undefined : syncMode),
      syncStandbys: spec.syncStandbys ?? (syncStandbys === 1 ? undefined : syncStandbys),
      rules: await this.#rules(signal),
      bouncer: await bouncer(signal),
    });
  }

  /** @throws PgcmError if the files have an error. PostgreSQL then keeps its earlier rules, and so must the record. */
  async #rules(signal: AbortSignal): Promise<RuleFiles> {
    const paths = await this.#findPaths(signal);
    const files = await readRuleFiles(paths, signal);
    if (isDeepStrictEqual(files, this.#valid)) return files;
    const row = await this.#ask(
      'SELECT bool_and(type IS NOT NULL) AS is_valid FROM pg_hba_file_rules',
      signal,
    );
    if (row?.['is_valid'] === true) return (this.#valid = files);
    throw new PgcmError(
      'refused',
      `${paths.hba} on ${this.#options.member} has an error. To find the line: SELECT * FROM pg_hba_file_rules`,
    );
  }

  /** They can change only at a start. */
  async #findPaths(signal: AbortSignal): Promise<RulePaths> {
    const pid = (await findPostmaster(this.#options.dataDirectory))?.pid;
    if (this.#paths !== undefined && this.#paths.pid === pid) return this.#paths;
    const row = await this.#ask(
      `SELECT current_setting('hba_file') AS hba, current_setting('ident_file') AS ident`,
      signal,
    );
    this.#paths = { pid, hba: textOf(row?.['hba']), ident: textOf(row?.['ident']) };
    return this.#paths;
  }

  async #ask(sql: string, signal: AbortSignal): Promise<Row | undefined> {
    const { local } = this.#options;
    return (await withConnection(local, local.timeout, signal, (connection) => connection.query(sql)))[0];
  }
}
