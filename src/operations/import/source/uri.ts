import { unescape } from 'node:querystring';
import { SOURCE_HOST, sourceTlsModes, type ImportSource } from '../../../domain/operations/import.js';
import { PgcmError } from '../../../domain/errors.js';

export interface SourceUri extends Omit<ImportSource, 'authority'> {
  /** Each is '' if the URI lacks it. */
  readonly database: string;
  readonly password: string;
  /** A path, or SYSTEM_CAS. */
  readonly caFile: string;
  /** Set for `ssl=true` alone, with which JDBC checks the server's CA and name. */
  readonly impliesCheck?: true;
  /** The names of the parameters that pgcm does not use. */
  readonly ignored: readonly string[];
}

export const SYSTEM_CAS = 'system';

const USED = ['sslmode', 'sslrootcert', 'user', 'password', 'dbname', 'port'];

const BINDINGS = ['channel_binding', 'channelBinding'];

/** Hosted services print these. Any other name may be a mistyped one that matters. */
const IGNORED =
  /^(channel_binding|channelBinding|connect_timeout|application_name|options|ssl|sslnegotiation|gssencmode|target_session_attrs|keepalives\w*|client_encoding|schema|pgbouncer|supa|connection_limit|pool_timeout|uselibpqcompat)$/;

/** The values that pgcm can follow. Any other one may demand more than it would do. */
const KNOWN_VALUES: Readonly<Record<string, RegExp>> = {
  ssl: /^(true|1||require|prefer|false|0|disable)$/i,
  channel_binding: /^(require|prefer|disable)$/,
  channelBinding: /^(require|prefer|disable)$/,
  gssencmode: /^(prefer|disable)$/,
};

/** No message quotes the URI, because it may have a password. */
function wrong(text: string): never {
  throw new PgcmError('usage', text);
}

export function parseSource(pasted: string): SourceUri {
  const uri = pasted.trim().replace(/^jdbc:/, '');
  const form =
    'the source must be a URI such as postgresql://ROLE@HOST:5432?sslrootcert=FILE. In a password, write / as %2F, ? as %3F and # as %23';
  if (!/^postgres(ql)?:\/\//.test(uri) || !URL.canParse(uri)) wrong(form);
  // In libpq, a plus is no blank.
  const {
    hostname,
    port,
    username,
    password,
    pathname,
    searchParams: given,
  } = new URL(uri.replaceAll('+', '%2B'));
  const host = hostname.replace(/^\[(.*)\]$/, '$1');
  const user = given.get('user') ?? unescape(username);
  const number = Number(given.get('port') ?? (port || 5432));
  if (!SOURCE_HOST.test(host) || user === '' || !Number.isInteger(number)) wrong(form);
  requireFollowable(given);
  // As in JDBC, sslmode overrides ssl.
  const usesSsl = !given.has('sslmode') && /^(true|1|)$/i.test(given.get('ssl') ?? 'false');
  const caFile = given.get('sslrootcert') ?? '';
  const bindings = BINDINGS.filter((name) => given.get(name) === 'require');
  const used = [...USED, ...(usesSsl ? ['ssl'] : []), ...bindings];
  const ignored = [...given.keys()].filter((name) => !used.includes(name));
  if (!ignored.every((name) => IGNORED.test(name)))
    wrong(
      `the URI has a parameter that pgcm cannot follow, such as a client certificate. It uses only ${USED.join(', ')}`,
    );
  return {
    host,
    user,
    ignored,
    port: number,
    ...tlsOf(given.get('sslmode'), caFile),
    ...(usesSsl && caFile === '' && { impliesCheck: true }),
    ...(bindings.length > 0 && { binding: 'require' }),
    database: given.get('dbname') ?? unescape(pathname.slice(1)),
    password: given.get('password') ?? unescape(password),
  };
}

function requireFollowable(given: URLSearchParams): void {
  for (const [name, values] of Object.entries(KNOWN_VALUES))
    if (!given.getAll(name).every((value) => values.test(value)))
      wrong(`pgcm cannot follow the URI's value of ${name}. Say with sslmode how to check the source`);
  // Drivers disagree on which of them counts.
  for (const name of ['sslmode', 'sslrootcert', ...Object.keys(KNOWN_VALUES)])
    if (new Set(given.getAll(name)).size > 1) wrong(`the URI has several values for ${name}. Keep one`);
  const needsTls =
    /^(true|1||require)$/i.test(given.get('ssl') ?? 'false') ||
    BINDINGS.some((name) => given.get(name) === 'require');
  if (needsTls && given.get('sslmode') === 'disable')
    wrong('the URI has sslmode=disable, but its ssl or channel_binding needs TLS. Remove one of them');
}

/** As in libpq, a CA turns `require` into a check. Unlike libpq, pgcm never falls back to a connection without TLS. */
function tlsOf(sslmode: string | null, caFile: string): Pick<SourceUri, 'tls' | 'caFile'> {
  if (sslmode === null) return { tls: caFile === '' ? 'require' : 'verify-full', caFile };
  const tls = sslmode === 'prefer' ? 'require' : sourceTlsModes.find((mode) => mode === sslmode);
  if (tls === undefined) wrong(`sslmode must be one of ${sourceTlsModes.join(', ')}`);
  if (tls === 'disable' || (tls === 'require' && caFile === '')) return { tls, caFile: '' };
  // Anybody can get a certificate from a public CA, so only the name proves something.
  if (caFile === '' || caFile === SYSTEM_CAS) return { tls: 'verify-full', caFile: SYSTEM_CAS };
  return { tls: tls === 'require' ? 'verify-ca' : tls, caFile };
}
