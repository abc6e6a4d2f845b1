import { ENFORCED_SETTINGS, quoteSetting, type Settings } from '../../adapters/postgres/settings/settings.js';
import {
  chosenTimeout,
  DISPLACED_TIMEOUT,
  RECEIVER_TIMEOUT,
} from '../../adapters/postgres/settings/receiver-timeout.js';
import { ownCopySettings } from '../../adapters/postgres/slots/slot-settings.js';

/** What `pgcm supervise` writes to postgresql.auto.conf, and how the last host takes it out again. */

/** They describe the cluster, so they end with it. */
const OF_THE_CLUSTER = ['synchronous_standby_names', 'primary_conninfo', 'primary_slot_name'];

/** pgcm sets these only if the site's value does not suit. Any other form of the value is the site's. */
const LIMITED: Readonly<Record<string, RegExp>> = {
  wal_sender_timeout: /^5000ms$/,
  wal_receiver_timeout: /^5000ms$/,
  max_slot_wal_keep_size: /^\+\d+MB$/,
};

const RESTORED = [...Object.keys(ENFORCED_SETTINGS), ...Object.keys(LIMITED)];

export const OVERRIDDEN: readonly string[] = [...OF_THE_CLUSTER, ...RESTORED];

/** The part of postgresql.auto.conf that pgcm must remember. */
export function settingsToRestore(own: Settings): Settings {
  return Object.fromEntries(Object.entries(own).filter(([name]) => RESTORED.includes(name)));
}

/**
 * Returns postgresql.auto.conf without pgcm's values, and with those from before the takeover.
 * @param now the settings in `text`
 */
export function withoutOwnSettings(text: string, now: Settings, before: Settings): string {
  const own = [
    ...OVERRIDDEN.filter((name) => LIMITED[name]?.test(now[name] ?? '') ?? true),
    ...ownCopySettings(now),
    DISPLACED_TIMEOUT,
  ];
  const chosen: Partial<Settings> = {
    ...before,
    [RECEIVER_TIMEOUT]: chosenTimeout(now) ?? before[RECEIVER_TIMEOUT],
  };
  const isOwn = (line: string): boolean => own.includes(/^\s*([\w.]+)/.exec(line)?.[1]?.toLowerCase() ?? '');
  const kept = text
    .split(/(?<=\n)/)
    .filter((line) => !isOwn(line))
    .join('');
  const back = own.flatMap((name) =>
    chosen[name] === undefined ? [] : [`${name} = ${quoteSetting(chosen[name])}\n`],
  );
  return kept + (back.length > 0 && /[^\n]$/.test(kept) ? '\n' : '') + back.join('');
}
