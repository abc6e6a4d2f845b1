import { isDeepStrictEqual } from 'node:util';
import type { BouncerAccess } from '../../domain/routing/bouncer-access.js';
import { PgcmError } from '../../domain/errors.js';
import type { Spec } from '../../domain/operations/spec.js';
import { textOf, queryOnce } from '../../adapters/postgres/client/connection.js';
import { openedValues } from '../../adapters/postgres/settings/sealed-values.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { findPostmaster } from '../../adapters/postgres/process/processes.js';
import { quoteText, type Settings } from '../../adapters/postgres/settings/settings.js';
import { withAnyConnection } from '../../adapters/postgres/client/kept-connection.js';
import { LOGIN_HASH } from '../../adapters/postgres/data/login-hash.js';
import { readRoles, type RoleState } from '../../adapters/postgres/roles/role-states.js';
import type { Milliseconds } from '../../domain/time.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { monotonic } from '../../util/time/clock.js';
import { readRuleFiles, type RuleFiles, type RulePaths } from './rule-files.js';
import { DATA_SETTINGS, siteText, type Site } from './site-record.js';

/** What only the configuration of this host says. */
export interface HostFacts {
  readonly syncMode: 'async' | 'strict';
  readonly syncStandbys: number;
  readonly bouncer: (signal: AbortSignal) => Promise<BouncerAccess | undefined>;
}

/** What can change only at a start of PostgreSQL. */
interface StartValues {
  readonly pid: number | undefined;
  readonly paths: RulePaths;
  readonly settings: Settings;
}

type RecordedLogins = Pick<Site, 'hashes' | 'roles'>;

/** About 10,000 roles. No release reads a record of more than 4 MB, and the access rules must stay readable. */
const MOST_ROLE_BYTES = 3_000_000;

/** Makes the record of the site. Most calls only read a few files. */
export class SiteReader {
  readonly #options: ServerOptions;
  readonly #host: HostFacts;
  #startValues: StartValues | undefined;
  #valid: RuleFiles | undefined;
  #logins: { readonly at: Milliseconds; readonly values: RecordedLogins } | undefined;

  constructor(options: ServerOptions, host: HostFacts) {
    this.#options = options;
    this.#host = host;
  }

  async read(spec: Spec, signal: AbortSignal, missingFiles?: readonly string[]): Promise<string> {
    const { syncMode, syncStandbys, bouncer } = this.#host;
    const { paths, settings } = await this.#readStartValues(signal);
    // In the new cluster's spec, a default would override the options of its hosts.
    return siteText({
      syncMode: spec.syncMode ?? (syncMode === 'async' ? undefined : syncMode),
      syncStandbys: spec.syncStandbys ?? (syncStandbys === 1 ? undefined : syncStandbys),
      rules: await this.#rules(paths, signal),
      settings,
      config: await openedValues(this.#options, spec.settings),
      missingFiles,
      ...(await this.#readLogins(signal)),
      bouncer: await bouncer(signal),
      pools: spec.pools,
    });
  }

  /** @throws PgcmError if the files have an error. PostgreSQL then keeps its earlier rules, and so must the record. */
  async #rules(paths: RulePaths, signal: AbortSignal): Promise<RuleFiles> {
    const files = await readRuleFiles(paths, signal);
    if (isDeepStrictEqual(files, this.#valid)) return files;
    const sql = 'SELECT bool_and(type IS NOT NULL) AS is_valid FROM pg_hba_file_rules';
    const [row] = await queryOnce(this.#options.local, sql, signal);
    if (row?.['is_valid'] === true) return (this.#valid = files);
    throw new PgcmError(
      'refused',
      `${paths.hba} on ${this.#options.member} has an error. To find the line: SELECT * FROM pg_hba_file_rules`,
    );
  }

  async #readLogins(signal: AbortSignal): Promise<RecordedLogins> {
    if (this.#logins === undefined || monotonic() - this.#logins.at >= superviseRounds.passwords) {
      const { local, standbyUser } = this.#options;
      const sql = `SELECT rolname, ${LOGIN_HASH} AS hash FROM pg_authid
        WHERE rolname IN (${quoteText(standbyUser)}, 'pgcm_proxy') ORDER BY 1`;
      const values = await withAnyConnection(local, signal, async (connection) => {
        const rows = await connection.query(sql);
        const hashes = Object.fromEntries(rows.map(({ rolname, hash }) => [textOf(rolname), textOf(hash)]));
        return { hashes, roles: this.#dated(new Date(), await readRoles(connection)) };
      })
        // A refused login has its own finding, and must not keep the rest of the record from being saved.
        .catch(() => this.#logins?.values ?? {});
      this.#logins = { at: monotonic(), values };
    }
    return this.#logins.values;
  }

  /** The time stays while the roles do, so that an idle cluster does not rewrite the record. */
  #dated(now: Date, all: readonly RoleState[]): Site['roles'] {
    const known = this.#logins?.values.roles;
    if (isDeepStrictEqual(known?.all, all)) return known;
    return Buffer.byteLength(JSON.stringify(all)) > MOST_ROLE_BYTES
      ? undefined
      : { since: now.toISOString(), all };
  }

  async #readStartValues(signal: AbortSignal): Promise<StartValues> {
    const pid = (await findPostmaster(this.#options.dataDirectory))?.pid;
    if (this.#startValues !== undefined && this.#startValues.pid === pid) return this.#startValues;
    const columns = ['hba_file', 'ident_file', ...DATA_SETTINGS].map(
      (name) => `current_setting('${name}') AS ${name}`,
    );
    const [row] = await queryOnce(this.#options.local, `SELECT ${columns.join(', ')}`, signal);
    this.#startValues = {
      pid,
      paths: { hba: textOf(row?.['hba_file']), ident: textOf(row?.['ident_file']) },
      settings: Object.fromEntries(DATA_SETTINGS.map((name) => [name, textOf(row?.[name])])),
    };
    return this.#startValues;
  }
}
