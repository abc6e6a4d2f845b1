import { dirname, join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import type { RemoteLogin } from '../../../domain/checks/checkup.js';
import { PgcmError } from '../../../domain/errors.js';
import { changedNames } from '../../../domain/operations/spec-changes.js';
import type {
  Checked,
  Configuration,
  Configurator,
  RestartFacts,
  Values,
} from '../../../domain/operations/spec.js';
import { editable } from '../../../util/files/editable-text.js';
import { nextStart, type NextStart } from '../checkup/server-checkup.js';
import { textOf, withConnection, queryOnce, type Row } from '../client/connection.js';
import { withOwnArchive } from '../archive/backup-archive.js';
import { OWN_VALUES, SESSIONS, UNITS, warningsAbout } from './check-effects.js';
import {
  KNOWN_NAMES,
  lockout,
  parseRules,
  unknownNames,
  type OwnLogins,
  type ParsedRule,
} from './check-rules.js';
import { checkSettings, run } from './check-settings.js';
import { LIMIT_NAMES } from '../data/control-file.js';
import { brokenLines, describeLine } from './ignored-reloads.js';
import type { ServerOptions } from '../options.js';
import { signalReload } from '../process/processes.js';
import { chosenTimeout, RECEIVER_TIMEOUT } from './receiver-timeout.js';
import { quoteText, readSettings } from './settings.js';
import {
  aroundRules,
  edit,
  mainFileOf,
  read,
  rulesIn,
  storedSettings,
  withRules,
  writeSettingsFile,
} from './spec-files.js';
import { configuredValue } from '../process/start-settings.js';
import { RoundLogin } from '../client/round-login.js';
import { isOutdatedNow, programState } from '../process/program-watch.js';
import { conflictsWithData, DATA_SETTINGS, holdingsOf } from '../checkup/data-needs.js';
import { OWN_ON } from '../slots/slot-settings.js';
import { HOST_ROLE, PROXY_ROLE, withHostRoles } from '../../../domain/cluster/host-logins.js';

export class PostgresConfigurator implements Configurator {
  readonly #options: ServerOptions;
  /** Asking PostgreSQL for this path starts a process, which is too costly for each regular check. */
  #hbaFile: string | undefined;
  /** The postgresql.conf that has named `#hbaFile`. */
  #mainFile = '';

  constructor(options: ServerOptions) {
    this.#options = options;
  }

  async revision(): Promise<number> {
    return (await storedSettings(this.#options))?.revision ?? 0;
  }

  async overridden({ settings }: Configuration): Promise<readonly string[]> {
    const written = await readSettings(this.#options.dataDirectory);
    const altered: Partial<Values> = { ...written, [RECEIVER_TIMEOUT]: chosenTimeout(written) };
    // pgcm writes max_slot_wal_keep_size with a plus sign, and withdraws that value as soon as there is another.
    return Object.keys(settings).filter(
      (name) =>
        /^(?!\+)/.test(altered[name] ?? '+') &&
        !(altered[name] === OWN_ON && settings[name] === 'on') &&
        !(`pgcm.paused_${name}` in altered),
    );
  }

  async apply(given: Configuration, signal: AbortSignal): Promise<void> {
    const wanted = withOwnArchive(this.#options, given);
    const stored = await storedSettings(this.#options);
    if (stored === undefined && Object.keys(wanted.settings).length + wanted.hba.length === 0) return;
    // etcd was restored from a backup. The settings in use are the better ones.
    if (stored !== undefined && stored.revision > wanted.revision) return;
    if (stored?.revision !== wanted.revision) this.#hbaFile = undefined;
    let isChanged = await writeSettingsFile(this.#options, wanted);
    try {
      const hbaFile = await this.#findHbaFile(signal);
      const rules = wanted.hba.map(withHostRoles);
      if (!isChanged && (await this.#isBeingPrepared(hbaFile, rules, signal))) return;
      if (await edit(hbaFile, (text, newline) => withRules(text, rules, newline))) isChanged = true;
    } finally {
      // A signal needs no login, so it also takes back a rule that has locked pgcm out.
      if (isChanged) await signalReload(this.#options.dataDirectory);
    }
  }

  /**
   * Whether the administrator has put a line above the rules, and has not reloaded yet. Moving them back to the top takes a
   * reload, which would bring that edit into effect.
   */
  async #isBeingPrepared(hbaFile: string, rules: readonly string[], signal: AbortSignal): Promise<boolean> {
    const { text, newline } = editable(await read(hbaFile));
    if (withRules(text, rules, newline) === text || !isDeepStrictEqual(rulesIn(text), rules)) return false;
    const sql = `SELECT change > pg_conf_load_time() AS is_later FROM pg_stat_file(current_setting('hba_file'))`;
    const [row] = await queryOnce(this.#options.local, sql, signal).catch(() => []);
    return row?.['is_later'] === true;
  }

  async check(given: Configuration, addresses: readonly string[], signal: AbortSignal): Promise<Checked> {
    const options = this.#options;
    const wanted = withOwnArchive(options, given);
    const changed = changedNames((await storedSettings(options))?.settings ?? {}, wanted.settings);
    // The same value is no obstacle: so one member's ALTER SYSTEM can become the value of all.
    const altered = await readSettings(options.dataDirectory);
    const hidden = (await this.overridden(wanted)).filter(
      (name) => changed.includes(name) && altered[name] !== wanted.settings[name],
    );
    if (hidden.length > 0) {
      const reset = hidden.map((name) => `ALTER SYSTEM RESET ${name};`).join(' ');
      throw new PgcmError(
        'refused',
        `a value from ALTER SYSTEM would override the change. First run there: ${reset}`,
      );
    }
    // A setting that is taken out gets its value from the other files.
    const ofData = changed.filter((name) => DATA_SETTINGS.includes(name));
    await this.#checkData(await checkSettings(options, wanted.settings, signal, ofData), signal);
    const rules = await this.#checkRules(wanted.hba, addresses, signal);
    const [{ stdout }, [units = [], sessions = [], known = [], own = []]] = await Promise.all([
      run(options, ['postgres', '--describe-config'], signal),
      this.#rowsOf([UNITS, SESSIONS, KNOWN_NAMES, OWN_VALUES], signal),
    ]);
    const atStart = stdout.split('\n').map((line) => line.toLowerCase().split('\t'));
    const values = Object.fromEntries(
      Object.entries(wanted.settings).filter(([name]) => changed.includes(name)),
    );
    return {
      pending: changed.filter((name) =>
        atStart.some(([one, context]) => one === name && context === 'postmaster'),
      ),
      warnings: [...unknownNames(rules, known[0]), ...warningsAbout(values, rules, { units, sessions, own })],
    };
  }

  /** The result of each query, in one login. None if PostgreSQL does not answer. */
  #rowsOf(queries: readonly string[], signal: AbortSignal): Promise<readonly (readonly Row[])[]> {
    const { local } = this.#options;
    return withConnection(local, local.timeout, signal, async (connection) => {
      const results: (readonly Row[])[] = [];
      for (const sql of queries) results.push(await connection.query(sql).catch(() => []));
      return results;
    }).catch(() => []);
  }

  async #checkData(changed: Values, signal: AbortSignal): Promise<void> {
    if (Object.keys(changed).length === 0) return;
    const { local } = this.#options;
    // The change may be the cure for a PostgreSQL that does not start.
    const holdings = await withConnection(local, local.timeout, signal, holdingsOf).catch(() => undefined);
    const [conflict] = holdings === undefined ? [] : conflictsWithData(holdings, (name) => changed[name]);
    if (conflict !== undefined)
      throw new PgcmError('refused', `${conflict.message}. PostgreSQL would not start with it`);
  }

  async #checkRules(
    rules: readonly string[],
    addresses: readonly string[],
    signal: AbortSignal,
  ): Promise<readonly ParsedRule[]> {
    if (rules.length === 0) return [];
    // PostgreSQL may reject the very setting that this change takes back. It then names no file.
    const usual = join(dirname(mainFileOf(this.#options)), 'pg_hba.conf');
    const hbaFile = await this.#findHbaFile(signal).catch(() => usual);
    const { text, newline } = editable(await read(hbaFile));
    if (withRules(text, rules.map(withHostRoles), newline) === text) return [];
    const parsed = await parseRules(this.#options, hbaFile, rules, signal);
    const logins = await this.#ownLogins(addresses, signal);
    // After a takeover, the rules for pgcm's logins from other hosts come first anyway.
    const found = lockout(parsed, aroundRules(text)[0] === '' ? logins : { ...logins, remote: [] });
    if (found === undefined) return parsed;
    const why = `the rule "${rules[found.line - 1] ?? ''}" could lock pgcm out, which logs in as ${found.login}`;
    throw new PgcmError('refused', `${why}. Narrow the rule, or put one for this role before it`);
  }

  async #ownLogins(addresses: readonly string[], signal: AbortSignal): Promise<OwnLogins> {
    const { local, standbyUser } = this.#options;
    const roles = [local.user, standbyUser, PROXY_ROLE].map(quoteText).join(', ');
    const rows = await queryOnce(
      this.#options.local,
      `WITH RECURSIVE groups (role, oid) AS (
         SELECT rolname, oid FROM pg_roles WHERE rolname IN (${roles})
         UNION SELECT role, roleid FROM groups JOIN pg_auth_members ON member = groups.oid
       ), sessions AS (
         SELECT CASE WHEN usename ~ '${HOST_ROLE.source}' THEN '${PROXY_ROLE}' ELSE usename END AS login, host(client_addr) AS address, ssl
         FROM pg_stat_activity JOIN pg_stat_ssl USING (pid) WHERE client_addr IS NOT NULL)
       SELECT role::text, array_agg(pg_get_userbyid(oid)::text) AS groups,
              current_setting('ssl')::bool AS has_tls,
              ARRAY(SELECT DISTINCT address FROM sessions WHERE login = role) AS hosts,
              EXISTS (SELECT FROM sessions WHERE login = role AND NOT ssl) AS has_plain
       FROM groups GROUP BY role`,
      signal,
    ).catch(() => undefined);
    const listIn = (row: Row | undefined, column: string): readonly string[] =>
      Array.isArray(row?.[column]) ? row[column].map(textOf) : [];
    const proxy = rows?.find(({ role }) => role === PROXY_ROLE);
    const proxies = proxy === undefined ? [] : [...addresses, ...listIn(proxy, 'hosts')];
    const remote = [
      ...addresses.flatMap((address) =>
        ['', 'postgres'].map((database) => ({ user: standbyUser, database, address })),
      ),
      ...proxies.map((address) => ({ user: PROXY_ROLE, database: 'postgres', address })),
    ];
    // pgcm uses TLS wherever the server offers it, unless a host's own options say otherwise. Its sessions show that.
    const usesTls = ({ user }: RemoteLogin): boolean | undefined => {
      const row = rows?.find(({ role }) => role === user);
      if (row?.['has_tls'] !== true) return row && false;
      return row['has_plain'] === true ? undefined : true;
    };
    return {
      local,
      remote: remote.map((login) => ({ ...login, usesTls: usesTls(login) })),
      groups: rows && new Map(rows.map((row) => [textOf(row['role']), listIn(row, 'groups')])),
    };
  }

  async reload(signal: AbortSignal): Promise<void> {
    const { local } = this.#options;
    await withConnection(local, local.timeout, signal, async (connection) => {
      const [broken] = await brokenLines(connection);
      const [rule] = await connection.query(
        `SELECT current_setting('hba_file') AS file, line_number, error FROM pg_hba_file_rules WHERE type IS NULL`,
      );
      const found =
        broken ??
        (rule && {
          file: textOf(rule['file']),
          line: Number(rule['line_number']),
          error: textOf(rule['error']),
        });
      if (found !== undefined) throw new PgcmError('refused', describeLine(found));
      await connection.query('SELECT pg_reload_conf()');
    });
  }

  async facts(signal: AbortSignal): Promise<RestartFacts> {
    const limits = LIMIT_NAMES.map(quoteText).join(', ');
    const { local } = this.#options;
    const login = new RoundLogin(local);
    const ask = async (): Promise<[readonly Row[], NextStart]> => [
      await login.step(signal, (connection) =>
        connection.query(
          `SELECT lower(name) AS name, setting, boot_val, name IN (${limits}) AS is_limit FROM pg_settings
           WHERE name IN (${limits}) OR (pending_restart AND source <> 'command line') ORDER BY 1`,
        ),
      ),
      await login.step(signal, nextStart),
    ];
    const [[rows, { errors, values }], { isOldProgram, exposure }] = await Promise.all([
      ask().finally(() => login.close()),
      programState(this.#options, isOutdatedNow),
    ]);
    const [pending, lowered] = [[] as string[], [] as string[]];
    for (const row of rows) {
      const name = textOf(row['name']);
      const wanted = row['is_limit'] === true ? await this.#wantedLimit(row, values, signal) : Infinity;
      if (wanted > Number(row['setting']) || row['is_limit'] !== true) pending.push(name);
      else if (wanted < Number(row['setting'])) lowered.push(name);
    }
    const [first] = errors;
    const obstacle =
      first &&
      `${first.file || 'the configuration'}${first.line > 0 ? `, line ${first.line}` : ''}: ${first.message}`;
    return {
      pending,
      lowered,
      isOldProgram: isOldProgram ?? exposure === 'exposed',
      ...(obstacle && { obstacle }),
    };
  }

  /**
   * pgcm may have raised a limit on the command line, so only the files show what is wanted. To interpret them takes a
   * process, unless they have the very text of the present value.
   */
  async #wantedLimit(row: Row, inFiles: NextStart['values'], signal: AbortSignal): Promise<number> {
    const [name, now] = [textOf(row['name']), textOf(row['setting'])];
    const isSame = inFiles !== undefined && (inFiles.get(name)?.value ?? row['boot_val']) === now;
    return Number(isSame ? now : await configuredValue(this.#options, name, signal));
  }

  async #findHbaFile(signal: AbortSignal): Promise<string> {
    const mainFile = mainFileOf(this.#options);
    if (mainFile !== this.#mainFile) [this.#mainFile, this.#hbaFile] = [mainFile, undefined];
    this.#hbaFile ??= await configuredValue(this.#options, 'hba_file', signal);
    if (this.#hbaFile !== undefined) return this.#hbaFile;
    throw new PgcmError(
      'refused',
      'PostgreSQL rejects its configuration files. To see why, run: pgcm status',
    );
  }
}
