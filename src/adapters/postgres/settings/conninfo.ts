import type { Upstream } from '../../../domain/server.js';
import { MEMBER_SESSION_OPTIONS } from '../../../domain/routing/session-settings.js';
import type { ServerOptions } from '../options.js';

/** With these libpq settings, a connection to a lost host times out within a few seconds, even during pg_basebackup. */
const LIMITS = {
  connect_timeout: '2',
  keepalives_idle: '2',
  keepalives_interval: '1',
  keepalives_count: '3',
  tcp_user_timeout: '5000',
};

/**
 * Returns the libpq connection string for a connection from this member to the member `to`.
 * `more` adds or overrides parameters, such as dbname for pg_rewind or application_name for pg_basebackup.
 */
export function conninfoTo(
  { member, standbyUser, standbyConninfo }: ServerOptions,
  to: Upstream,
  more: Readonly<Record<string, string>> = {},
): string {
  const parameters = {
    host: to.address,
    port: String(to.port),
    user: standbyUser,
    application_name: member,
    ...LIMITS,
  };
  // A connection to a database runs SQL. Keep the administrator's own options, but let those of pgcm override them.
  const last =
    'dbname' in more ? { ...more, options: `${optionsIn(standbyConninfo)} ${MEMBER_SESSION_OPTIONS}` } : more;
  // Each part overrides the parts before it, because libpq uses the last value of a repeated parameter.
  return [format(parameters), standbyConninfo.trim(), format(last)].filter((part) => part !== '').join(' ');
}

export const optionsIn = (conninfo: string): string => parameterIn(conninfo, 'options');

/** Returns the value that libpq would use for this parameter of a connection string, or ''. */
export function parameterIn(conninfo: string, wanted: string): string {
  const parameters = [...conninfo.matchAll(/(\w+)\s*=\s*(?:'((?:\\.|[^\\'])*)'|((?:\\.|[^\\\s])*))/gs)];
  const [, , quoted, bare] = parameters.filter(([, name]) => name === wanted).at(-1) ?? [];
  return (quoted ?? bare ?? '').replace(/\\(.)/gs, '$1');
}

function format(parameters: Readonly<Record<string, string>>): string {
  return Object.entries(parameters)
    .map(([name, value]) => `${name}='${value.replace(/[\\']/g, '\\$&')}'`)
    .join(' ');
}
