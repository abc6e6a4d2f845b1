import { readFile } from 'node:fs/promises';
import { hostname } from 'node:os';
import { isDeepStrictEqual } from 'node:util';
import type { Config, ConfigOf } from '../../config/options.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { silentLog } from '../../domain/log.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { bouncerRules, WITHOUT_RULES, type BouncerUsers } from '../../adapters/pgbouncer/hba.js';
import { withConnection, type Session } from '../../adapters/postgres/client/connection.js';
import {
  askingIn,
  askNames,
  askOffered,
  glanceAtRules,
  needsNames,
  siteRuleList,
  type AskText,
  type RulesGlance,
} from '../../adapters/postgres/roles/site-rules.js';
import { writeConfigFile } from '../../adapters/templates/replace-file.js';
import type { CopiedRules } from '../../proxy/pools/client-list.js';
import { surroundingsOf } from '../../setup/programs/bouncer-rules.js';
import { ifExists } from '../../util/files/if-exists.js';
import { unlessThrown } from '../../util/outcomes.js';
import type { SiteRule, SiteRules } from '../../util/rules/site-rules.js';
import { postgresTls, routeStore } from '../parts.js';

type CopyConfig = Pick<ConfigOf<'proxy'>, 'pgbouncer-hba-file' | 'pgbouncer-config-template-file' | 'listen'>;

/** Begins the last line of the file. It has the rules that the file was made from, for the next process. */
const SOURCE = '# Source: ';

/** A reload that fails on postgresql.conf loads the rules, but leaves no time. So no confirmation lasts longer. */
const CONFIRMED_FOR_SECONDS = 60;

const withoutLines = (rules: readonly SiteRule[]): readonly SiteRule[] =>
  rules.map(({ line: _line, ...rule }) => rule);

interface Asking {
  readonly primary: string;
  /** The last change that a command has announced. */
  readonly change: string | undefined;
}

/**
 * Keeps PgBouncer's auth_hba_file in step with the rules that the primary has loaded. It fetches the rules after a reload
 * or an announcement, and their groups after a change of the catalogs. An edit without a reload has no effect here either.
 */
export class RuleCopy {
  readonly #config: CopyConfig;
  /** Undefined until the file or the primary has given rules. */
  #site: SiteRules | undefined;
  /** Where and when the primary has last confirmed `#site.rules`. */
  #confirmed: (Asking & { readonly at: number }) | undefined;
  /** The catalogs that `#site.names` are from. */
  #catalogs: string | undefined;
  /** Whether PostgreSQL has had the known rules, as written. Only those are worth keeping against an edit of the file. */
  #wereLoaded = true;
  #made: { readonly from: unknown; readonly text: string } | undefined;

  constructor(config: CopyConfig) {
    this.#config = config;
  }

  /** If the rules cannot be fetched, the known ones are written for the present users. */
  async update(
    primary: string,
    session: Session,
    users: BouncerUsers,
    signal: AbortSignal,
    change?: string,
  ): Promise<CopiedRules> {
    const path = this.#config['pgbouncer-hba-file'];
    const present = this.#site ? undefined : await ifExists(readFile(path, { encoding: 'utf8', signal }));
    const stored = this.#site?.rules ?? sourceIn(present ?? '');
    const error = await this.#refresh({ primary, change }, askingIn(session), stored);
    // A new host serves its local clients without any rules. On another host, the file is better than that.
    const isNew = present === undefined || present.includes(`\n${WITHOUT_RULES}\n`);
    if (error !== undefined && this.#site === undefined && !isNew) throw error;
    // New users may be in a group that a rule refuses.
    if (error !== undefined && this.#catalogs === undefined && needsNames(this.#site?.rules ?? []))
      throw error;
    const [site, around] = [this.#site ?? { rules: [] }, await surroundingsOf(this.#config, signal)];
    const from = [site, users, around, this.#wereLoaded];
    if (this.#made === undefined || !isDeepStrictEqual(from, this.#made.from)) {
      const hasSource = this.#site !== undefined && this.#wereLoaded;
      const source = hasSource ? `${SOURCE}${JSON.stringify(site.rules)}\n` : '';
      this.#made = { from, text: bouncerRules(site, users, around) + source };
    }
    return { isWritten: (await writeConfigFile(path, this.#made.text, signal)) === 'written', error };
  }

  /** @returns why the rules may be outdated */
  async #refresh(
    asking: Asking,
    ask: AskText,
    stored: readonly SiteRule[] | undefined,
  ): Promise<Error | undefined> {
    const [catalogs, confirmed] = [this.#catalogs, this.#confirmed];
    this.#catalogs = undefined;
    try {
      const glance = await glanceAtRules(ask, needsNames(stored ?? []));
      const { rules = stored, error } = await this.#loaded(asking, ask, glance, stored);
      if (rules === undefined) return error;
      const isSame = rules === this.#site?.rules && catalogs === glance.catalogs;
      const names = isSame ? this.#site?.names : await askNames(ask, rules);
      // The first glance at new rules may have left out the catalogs.
      [this.#site, this.#catalogs] = [{ rules, names, caller: glance.caller }, glance.catalogs ?? ''];
      return error;
    } catch (error) {
      this.#confirmed = confirmed;
      return error as Error;
    }
  }

  /** Gives no rules if the known ones stay. */
  async #loaded(
    asking: Asking,
    ask: AskText,
    glance: RulesGlance,
    stored: readonly SiteRule[] | undefined,
  ): Promise<{ readonly rules?: readonly SiteRule[]; readonly error?: Error }> {
    const { at = NaN, change } = this.#confirmed?.primary === asking.primary ? this.#confirmed : {};
    const isWritten = glance.offer === 'as-written';
    // Each session has its own time of the last reload, so that time is not compared with an earlier one.
    const showsNoReload = isWritten && glance.loadedAt <= at && at <= glance.now;
    if (showsNoReload && change === asking.change && glance.now - at < CONFIRMED_FOR_SECONDS) return {};
    const confirmed = { ...asking, at: glance.now };
    try {
      const found = await askOffered(ask, glance);
      this.#confirmed = isWritten && (found.isLoaded || showsNoReload) ? confirmed : undefined;
      const rules = withoutLines(found.rules);
      const isKnown = isDeepStrictEqual(rules, stored);
      if (!found.isLoaded && stored !== undefined && this.#wereLoaded)
        return isKnown || showsNoReload ? {} : { error: unloadedError() };
      this.#wereLoaded = isWritten && found.isLoaded;
      return isKnown ? {} : { rules };
    } catch (error) {
      if (!showsNoReload) this.#confirmed = undefined;
      // PostgreSQL cannot have loaded a file with an error.
      if (!showsNoReload || !hasCode(error, 'invalid-answer')) return { error: error as Error };
      this.#confirmed = confirmed;
      return {};
    }
  }
}

const unloadedError = (): PgcmError =>
  new PgcmError(
    'unavailable',
    'pg_hba.conf of the primary has an edit that PostgreSQL has not loaded, so the rules in use cannot be read. Undo the edit, or run: pgcm reload',
  );

function sourceIn(file: string): readonly SiteRule[] | undefined {
  const at = file.lastIndexOf(`\n${SOURCE}`);
  return at < 0
    ? undefined
    : unlessThrown(() => siteRuleList.parse(JSON.parse(file.slice(at + 1 + SOURCE.length))));
}

/** The rules, as the proxy of this host would get them. Undefined if the cluster offers none yet. */
export async function rulesOfPrimary(
  etcd: Etcd,
  config: Config,
  signal: AbortSignal,
): Promise<SiteRules | undefined> {
  const reading = await routeStore(etcd, config, silentLog).read(signal);
  if (reading.kind !== 'route')
    throw new PgcmError(
      'unavailable',
      `${hostname()} finds no primary to ask for its rules for clients. Run: pgcm status`,
    );
  const login = {
    socketDir: reading.route.address,
    port: config['probe-port'],
    user: config['probe-user'],
    password: config['probe-password'],
    database: config['probe-database'],
    tls: await postgresTls(config),
    timeout: 15_000,
  };
  return withConnection(login, login.timeout, signal, async (primary) => {
    const ask = askingIn(primary);
    const glance = await glanceAtRules(ask, false);
    if (glance.offer === 'none') return undefined;
    const { rules } = await askOffered(ask, glance);
    return { rules, names: await askNames(ask, rules), caller: glance.caller };
  });
}
