import { createHash } from 'node:crypto';
import { CONNECT_QUERY_MARK } from '../../../domain/relay/connect-query.js';
import type { BouncerSettings, Parameter } from './derive.js';
import { PRIMARY_ONLY } from './primary-only.js';
import { STARTUP_SETTINGS } from './startup-settings.js';

/** PostgreSQL 14 and later report these, so PgBouncer can apply them without the relay. */
const REPORTED = ['IntervalStyle', 'default_transaction_read_only'];

/** No client sets it. It makes PgBouncer send a SET before each first statement, so that the relay cannot mistake one. */
const MARK = 'pgcm.login';

export interface RelayedBouncer {
  /** The template's settings. */
  readonly settings: BouncerSettings;
  /** Whether PgBouncer is 1.21 or later. */
  readonly isRecent: boolean;
  /**
   * Whether every line leads to the relay, for as long as this PgBouncer runs. A line that leads to PostgreSQL would
   * drop the settings of the long list, and PgBouncer reads the list only at its start.
   */
  readonly isAllRelayed: boolean;
  /** The track_extra_parameters with which PgBouncer is running, if it is. */
  readonly running?: string | undefined;
}

const namesIn = (list: string | number | undefined): string[] => String(list ?? '').match(/[^\s,]+/g) ?? [];

/** The relay's order `tracked`. It also covers the short list. A template can add names, such as custom settings. */
export function trackedByRelay({
  settings,
  isRecent,
}: Pick<RelayedBouncer, 'settings' | 'isRecent'>): string[] {
  if (!isRecent) return [];
  const known = new Set([...STARTUP_SETTINGS, MARK].map((name) => name.toLowerCase()));
  const own = namesIn(settings['track_extra_parameters']).filter((name) => !known.has(name.toLowerCase()));
  const names = [...own, ...STARTUP_SETTINGS, MARK];
  return [...names, `${MARK}_${createHash('sha256').update(names.join()).digest('hex').slice(0, 8)}`];
}

/** Whether this track_extra_parameters has settings that PgBouncer can apply only through the relay. */
export const isLongList = (list: string | undefined): boolean => list?.includes(`${MARK}_`) === true;

/** The settings in [pgbouncer] that lines to the relay need. */
export function relayedSettings(bouncer: RelayedBouncer): BouncerSettings {
  const { settings, isRecent, isAllRelayed, running } = bouncer;
  const always = {
    // A connection to the relay serves one client. PgBouncer then closes it without a reset.
    server_lifetime: 0,
    // The relay makes logins wait, and has its own limit for a server that does not answer.
    // With 0, PgBouncer would give up each connection over TCP at once.
    server_connect_timeout: 3_600,
    server_login_retry: 0,
    min_pool_size: 0,
  };
  if (!isRecent) return always;
  const short = [...new Set([...namesIn(settings['track_extra_parameters']), ...REPORTED, MARK])];
  const tracked = isAllRelayed ? trackedByRelay(bouncer) : short;
  // Since 1.26.1, PgBouncer drops an ignored setting even if it tracks it.
  const inForce = new Set(running === undefined ? tracked : namesIn(running));
  const ignored = namesIn(settings['ignore_startup_parameters']).filter((name) => !inForce.has(name));
  return {
    ...always,
    track_extra_parameters: tracked.join(','),
    ignore_startup_parameters: ignored.join(','),
  };
}

/** The parameters of a line that leads to the relay. The relay refuses a standby itself, with `needsPrimary`. */
export function relayedEntry(parameters: readonly Parameter[]): readonly Parameter[] {
  return parameters.flatMap(([name, value]): Parameter[] => {
    if (name === 'server_lifetime' || name === 'min_pool_size') return [];
    if (name !== 'connect_query') return [[name, value]];
    const text = /^'(.*)'$/s.exec(value)?.[1] ?? value;
    return value === PRIMARY_ONLY ? [] : [[name, `'${CONNECT_QUERY_MARK}${text}'`]];
  });
}
