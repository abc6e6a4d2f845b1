import { quote } from '../../domain/address.js';

/** What a running PgBouncer says about the configuration that it understands. */
export interface Dialect {
  /** Such as `1.18.0`. */
  readonly version: string;
  /** The names of all settings of the section [pgbouncer], each with its default. */
  readonly defaults: ReadonlyMap<string, string>;
}

/**
 * The lists in this file come from PgBouncer 1.18, 1.24 and 1.26. A version between two gets the longer lists. Later
 * versions may know more, so the lists do not apply to them.
 */
const [OLDEST, MIDDLE, NEWEST] = [18, 24, 26];

const POOL_MODES = 'session transaction statement';
const SSL_MODES = 'disable allow prefer require verify-ca verify-full';

const CHOICES: ReadonlyMap<string, string> = new Map([
  ['pool_mode', POOL_MODES],
  ['auth_type', 'any trust plain md5 scram-sha-256 cert hba pam'],
  ['client_tls_sslmode', SSL_MODES],
  ['server_tls_sslmode', SSL_MODES],
  ['load_balance_hosts', 'disable round-robin'],
]);

/** For each section: the parameters of the oldest version, and those that each of the other two adds. */
const PARAMETERS: ReadonlyMap<string, readonly [string, string, string]> = new Map([
  [
    'databases',
    [
      'dbname host port user password auth_user client_encoding datestyle timezone pool_size min_pool_size ' +
        'reserve_pool max_db_connections pool_mode connect_query application_name',
      'auth_dbname auth_query reserve_pool_size max_db_client_connections server_lifetime load_balance_hosts',
      'query_wait_timeout',
    ],
  ],
  [
    'users',
    [
      'pool_mode max_user_connections',
      'pool_size reserve_pool_size max_user_client_connections query_timeout idle_transaction_timeout ' +
        'client_idle_timeout',
      'transaction_timeout query_wait_timeout',
    ],
  ],
  ['peers', ['', 'host port pool_size', '']],
]);

/** The forms of C's strtol() and strtod(). In a whole number, a leading zero means octal. */
const WHOLE = /^[+-]?(0x[\da-f]+|0[0-7]*|[1-9]\d*)$/i;
const SECONDS = /^(\+?((\d+\.?\d*|\.\d+)(e[+-]?\d+)?|0x[\da-f.]+(p[+-]?\d+)?|inf(inity)?|nan)|-[0.]*0\.?)$/i;
const IN_SECONDS = /^(?!tcp_|stats_).*_(timeout|lifetime|ttl|period|delay|retry)$/;

const has = (list: string, word: string): boolean => list.split(' ').includes(word);

function minorOf(dialect: Dialect | undefined): number {
  return Number(/^1\.(\d+)/.exec(dialect?.version ?? '')?.[1] ?? Number.POSITIVE_INFINITY);
}

/** Whether the lists in this file are complete for this PgBouncer. */
function isFullyKnown(dialect: Dialect | undefined): dialect is Dialect {
  return minorOf(dialect) <= NEWEST;
}

/** For an entry whose name has quotes. `line` is its whole text. */
export function quotesProblem(name: string, line: string, dialect: Dialect | undefined): string | undefined {
  if (!isFullyKnown(dialect)) return undefined;
  if (minorOf(dialect) <= MIDDLE) return `PgBouncer ${dialect.version} accepts no quotes around a name`;
  if (name !== '' && line.includes(`'${name}'`)) return undefined;
  return `PgBouncer ${dialect.version} accepts only a name in single quotes, or without any`;
}

export function sectionProblem(name: string, dialect: Dialect | undefined): string | undefined {
  const known = ['databases', 'pgbouncer', 'users', ...(minorOf(dialect) > OLDEST ? ['peers'] : [])];
  if (known.includes(name)) return undefined;
  return `there is no section ${quote(name)}: the sections are ${known.map((one) => `[${one}]`).join(', ')}`;
}

/** The reasons never show a value, which may be a password. */
export function settingProblem(
  name: string,
  value: string,
  dialect: Dialect | undefined,
): string | undefined {
  if (dialect === undefined) return undefined;
  const usual = name === 'verbose' ? '0' : dialect.defaults.get(name);
  if (usual === undefined) return `PgBouncer ${dialect.version} has no setting ${quote(name)}`;
  const hint = /\s[;#]/.test(value) ? '. A comment needs a line of its own' : '';
  if (!WHOLE.test(usual) && !SECONDS.test(usual)) {
    const why = choiceProblem(name, value, dialect);
    return why && why + hint;
  }
  if (!isFullyKnown(dialect))
    return WHOLE.test(value) || SECONDS.test(value) ? undefined : `${name} must be a number${hint}`;
  if (IN_SECONDS.test(name))
    return SECONDS.test(value) ? undefined : `${name} must be a number of seconds, without a unit${hint}`;
  return WHOLE.test(value) ? undefined : `${name} must be a whole number${hint}`;
}

export function parameterProblem(
  section: string,
  [name, value]: readonly [string, string],
  dialect: Dialect | undefined,
): string | undefined {
  if (name === 'port' && !/^\s*[+-]?0*[1-9]/.test(value)) return 'its port is not a number';
  if (!isFullyKnown(dialect)) return undefined;
  const lists = 1 + [OLDEST, MIDDLE].filter((minor) => minorOf(dialect) > minor).length;
  const known = PARAMETERS.get(section)?.slice(0, lists) ?? [];
  if (known.some((list) => has(list, name))) return choiceProblem(name, value, dialect);
  return `PgBouncer ${dialect.version} has no parameter ${quote(name, 30)} in [${section}]`;
}

function choiceProblem(name: string, value: string, dialect: Dialect): string | undefined {
  const choices = isFullyKnown(dialect) ? CHOICES.get(name) : undefined;
  // Whether it has LDAP depends on its build.
  if (name === 'auth_type' && value.toLowerCase() === 'ldap' && minorOf(dialect) > MIDDLE) return undefined;
  if (choices === undefined || has(choices, value.toLowerCase())) return undefined;
  return `${name} must be one of ${choices.replaceAll(' ', ', ')}`;
}
