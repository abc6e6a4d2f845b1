import { access } from 'node:fs/promises';
import { join } from 'node:path';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Duty } from '../../../domain/server.js';
import { barrierAround } from '../../../domain/replication/synchronous-names.js';
import { textOf, type Session, type Row } from '../client/connection.js';
import { replaceDurably } from '../files.js';
import { brokenLines, unblockReloads } from './ignored-reloads.js';
import type { ServerOptions } from '../options.js';
import { grantMissing } from './privileges.js';
import {
  DATABASE_FOR_SLOTS,
  ENFORCED_SETTINGS,
  followSettings,
  quoteText,
  readSettings,
  setWhileRunning,
  type Settings,
} from './settings.js';
import { copySettings, isCopying, OWN_ON } from '../slots/slot-settings.js';

/**
 * The highest value that pgcm allows for these settings, in milliseconds, so that PostgreSQL notices a frozen standby or
 * a frozen primary within seconds. The value 0 means "no timeout", so it also counts as too high.
 */
const MAX_WAL_TIMEOUT = 5_000;
const WAL_TIMEOUTS = ['wal_sender_timeout', 'wal_receiver_timeout'];

/** On a primary, wal_receiver_timeout concerns only subscriptions. `pgcm import` sets this odd value there. */
export const IMPORT_WAL_TIMEOUT = '120001';

const NAMES = 'synchronous_standby_names';

/** After an error in postgresql.auto.conf, ALTER SYSTEM fails. Then only these commits show that a change is due. */
const HANGING_COMMITS = `
  SELECT FROM pg_stat_get_activity(NULL) WHERE wait_event = 'SyncRep' AND query_start < now() - interval '1s' LIMIT 1`;

/**
 * Compares the settings that pgcm needs with postgresql.auto.conf and with the values that PostgreSQL uses, and puts
 * back those that differ. The file counts too, because any later reload would apply it. On the primary, does the
 * same for the privileges of pgcm's roles.
 * @param isGuarded whether pgcm has started this PostgreSQL
 */
export async function keepSettings(
  options: ServerOptions,
  connection: Session,
  duty: Duty,
  { isGuarded, log }: { readonly isGuarded: boolean; readonly log: Log },
): Promise<void> {
  const { dataDirectory, member } = options;
  const asked = Object.keys(neededSettings(options, duty, await readSettings(dataDirectory)));
  const inUse = await settingsInUse(connection, [...asked, ...WAL_TIMEOUTS, NAMES]);
  // The role may have changed since the caller looked. The barrier of a standby would stop the commits of a primary.
  if (inUse.get(NAMES)?.['recovery'] !== (duty.role === 'standby')) return;
  // What pgcm needs depends on the file, which may have changed during the query. One reading decides both.
  const written = await readSettings(dataDirectory);
  const needed = Object.entries(neededSettings(options, duty, written)).filter(([name]) =>
    asked.includes(name),
  );
  const valueOf = (name: string): string => textOf(inUse.get(name)?.['setting']);
  const differing = needed.filter(([name, value]) => {
    const { context, source } = inUse.get(name) ?? {};
    if (context === 'postmaster') return isGuarded && written[name] !== value;
    const shown = value === OWN_ON ? 'on' : value;
    return written[name] !== value || (valueOf(name) !== shown && source !== 'command line');
  });
  const wrong: Record<string, string> = { ...Object.fromEntries(differing), ...cappedTimeouts(inUse) };
  // Only the replication manager may set a list of standbys. A barrier is always safe, and the manager replaces it.
  const isUnprotected = duty.role === 'primary' && written[NAMES] === undefined && valueOf(NAMES) !== '';
  if (isUnprotected && duty.hearsEtcd) wrong[NAMES] = barrierAround([]);

  const names = Object.keys(wrong);
  const isPending = written[NAMES] !== undefined && written[NAMES] !== valueOf(NAMES);
  const needsReload = names.length > 0 || isPending || (await connection.query(HANGING_COMMITS)).length > 0;
  if (needsReload && (await brokenLines(connection)).length > 0) await unblockReloads(connection, log);
  if (names.length > 0) await setWhileRunning(connection, wrong);
  if (isGuarded && (await restoreSignalFile(dataDirectory))) names.push('the file standby.signal');
  const warn = (text: string): void => log.warn(events.postgresWarning, {}, text);
  if (names.length > 0)
    warn(`pgcm has put back what it needs in the configuration of ${member}: ${names.join(', ')}`);
  // Without etcd, this primary may have been replaced, and must not write.
  if (duty.role !== 'primary' || !duty.hearsEtcd) return;
  const grants = await grantMissing(connection, options.standbyUser);
  if (grants.length > 0)
    warn(`pgcm has given its roles the privileges that they lacked: ${grants.join('; ')}`);
}

/** Lowers wal_sender_timeout and wal_receiver_timeout if they are too high. */
export async function capWalTimeouts(connection: Session): Promise<void> {
  const capped = cappedTimeouts(await settingsInUse(connection, WAL_TIMEOUTS));
  if (Object.keys(capped).length > 0) await setWhileRunning(connection, capped);
}

function neededSettings(options: ServerOptions, duty: Duty, written: Settings): Settings {
  if (duty.role === 'primary') return ENFORCED_SETTINGS;
  const needed: Settings = {
    ...ENFORCED_SETTINGS,
    ...(duty.from === undefined ? {} : followSettings(options, duty.from)),
    [NAMES]: barrierAround([]),
  };
  if (isCopying(written)) return { ...needed, ...copySettings(written) };
  // Earlier releases named no database. Adding it would interrupt the stream for nothing.
  const { primary_conninfo: conninfo = '' } = written;
  const isSame = DATABASE_FOR_SLOTS + conninfo === needed['primary_conninfo'];
  return isSame ? { ...needed, primary_conninfo: conninfo } : needed;
}

async function settingsInUse(
  connection: Session,
  names: readonly string[],
): Promise<ReadonlyMap<string, Row>> {
  const rows = await connection.query(
    `SELECT name, setting, context, source, pg_is_in_recovery() AS recovery
     FROM pg_settings WHERE name IN (${names.map(quoteText).join(', ')})`,
  );
  return new Map(rows.map((row) => [textOf(row['name']), row]));
}

function cappedTimeouts(inUse: ReadonlyMap<string, Row>): Settings {
  const tooHigh = WAL_TIMEOUTS.filter((name) => {
    const { setting, source, recovery } = inUse.get(name) ?? {};
    if (name === 'wal_receiver_timeout' && recovery === false && setting === IMPORT_WAL_TIMEOUT) return false;
    // ALTER SYSTEM cannot override the other sources, such as ALTER ROLE.
    const isChangeable = source === 'default' || source === 'configuration file';
    return isChangeable && (Number(setting) === 0 || Number(setting) > MAX_WAL_TIMEOUT);
  });
  return Object.fromEntries(tooHigh.map((name) => [name, `${MAX_WAL_TIMEOUT}ms`]));
}

/** With this file, PostgreSQL starts as a standby, whoever starts it. @returns whether the file was missing */
async function restoreSignalFile(dataDirectory: string): Promise<boolean> {
  const file = join(dataDirectory, 'standby.signal');
  if (await access(file).then(() => true, () => false)) return false; // oxfmt-ignore
  await replaceDurably(file, '');
  return true;
}
