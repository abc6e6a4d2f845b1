import { extraSilence } from '../../../domain/cluster/host-probe.js';
import type { Milliseconds } from '../../../domain/time.js';
import { settingsOf, withSettings } from './derive.js';

/** Linux refuses a higher tcp_keepcnt. */
const MOST_KEEPALIVES = 127;

/** Raises the limits with which PgBouncer would give a host up before a raised silence-timeout has passed. */
export function outlastingSilence(ini: string, silence: Milliseconds | undefined): string {
  if (silence === undefined || extraSilence(silence) === 0) return ini;
  const settings = settingsOf(ini);
  const seconds = Math.ceil(silence / 1_000);
  // TCP doubles the time between its retries, so it can notice the end of a pause that much later.
  const retried = 2 * seconds + 2;
  const shortest = Math.ceil(seconds / (MOST_KEEPALIVES - 2));
  // The first keepalive can leave just as the pause begins.
  const keepalives = Math.ceil(seconds / Math.max(shortest, Number(settings['tcp_keepintvl']) || 75)) + 2;
  const raised = Object.entries({
    tcp_keepintvl: shortest,
    tcp_keepcnt: keepalives,
    tcp_user_timeout: (retried + (Number(settings['tcp_keepidle']) || 0)) * 1_000,
    server_connect_timeout: retried,
  }).filter(([name, least]) => Number(settings[name]) > 0 && Number(settings[name]) < least);
  if (raised.length === 0) return ini;
  return withSettings(ini, Object.fromEntries(raised), 'Raised by pgcm, to outlast silence-timeout.');
}
