import { access } from 'node:fs/promises';
import { join } from 'node:path';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Duty } from '../../../domain/server.js';
import { barrierAround, isBarrier } from '../../../domain/replication/synchronous-names.js';
import { WITHOUT_LOG } from '../../../domain/routing/session-settings.js';
import { textOf, type Session, type Row } from '../client/connection.js';
import { replaceDurably } from '../files.js';
import { brokenLines, unblockReloads } from './ignored-reloads.js';
import type { ServerOptions } from '../options.js';
import { grantMissing } from './privileges.js';
import {
  DISPLACED_TIMEOUT,
  isBelow,
  MAX_WAL_TIMEOUT,
  RECEIVER_TIMEOUT,
  WAL_TIMEOUT_CAP,
  withCap,
  withoutCap,
  withoutInitialCap,
} from './receiver-timeout.js';
import { edit, mainFileOf } from './spec-files.js';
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

const SENDER_TIMEOUT = 'wal_sender_timeout';
const WAL_TIMEOUTS = [SENDER_TIMEOUT, RECEIVER_TIMEOUT];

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
  const wrong: Record<string, string | undefined> = {
    ...Object.fromEntries(differing),
    ...(isTooHigh(inUse.get(SENDER_TIMEOUT)) ? { [SENDER_TIMEOUT]: WAL_TIMEOUT_CAP } : {}),
    ...(duty.role === 'standby' && isTooHigh(inUse.get(RECEIVER_TIMEOUT)) ? withCap(written) : {}),
  };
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
  // While commits wait, an ALTER SYSTEM would delay the replication manager's own change.
  if (!needsReload && !isBarrier(valueOf(NAMES)))
    await dropStandbySettings(options, connection, written, inUse.get(RECEIVER_TIMEOUT));
}

/** For a standby that has just started: lowers the timeouts that are too high, and yields to a lower one in a file. */
export async function capWalTimeouts(connection: Session): Promise<void> {
  const inUse = await settingsInUse(connection, WAL_TIMEOUTS);
  const [configured] = await connection.query(
    `${WITHOUT_LOG} SELECT setting FROM pg_file_settings
     WHERE lower(name) = '${RECEIVER_TIMEOUT}' AND sourcefile !~ '/postgresql.auto.conf$'
       AND current_setting('${DISPLACED_TIMEOUT}', true) IS NULL AND current_setting('${RECEIVER_TIMEOUT}') = '5s'
     ORDER BY seqno DESC LIMIT 1`,
  );
  const changes = {
    ...(isTooHigh(inUse.get(SENDER_TIMEOUT)) ? { [SENDER_TIMEOUT]: WAL_TIMEOUT_CAP } : {}),
    ...(isBelow(MAX_WAL_TIMEOUT, textOf(configured?.['setting'])) ? { [RECEIVER_TIMEOUT]: undefined } : {}),
  };
  if (Object.keys(changes).length > 0) await setWhileRunning(connection, changes);
}

/**
 * Gives a primary the wal_receiver_timeout that it would have without pgcm. It also forgets its former upstream, or else
 * a standby that somebody copies from it would use this member's name and slot.
 */
async function dropStandbySettings(
  options: ServerOptions,
  connection: Session,
  written: Settings,
  inUse: Row | undefined,
): Promise<void> {
  const upstream = Object.entries(followSettings(options, undefined)).filter(([name]) => written[name]);
  const changes = { ...withoutCap(written), ...Object.fromEntries(upstream) };
  const isCapped = Number(inUse?.['setting']) === MAX_WAL_TIMEOUT;
  const isEdited = isCapped && (await edit(mainFileOf(options), withoutInitialCap));
  // pgcm may have been interrupted between ALTER SYSTEM and the reload.
  const isStale =
    isCapped && !(RECEIVER_TIMEOUT in written) && textOf(inUse?.['sourcefile']).endsWith('.auto.conf');
  const isDue = Object.keys(changes).length > 0 || isEdited || isStale;
  // No commit waits for this, so it is no reason to disable a broken line.
  if (isDue && (await brokenLines(connection)).length === 0) await setWhileRunning(connection, changes);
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
    `SELECT name, setting, context, source, sourcefile, pg_is_in_recovery() AS recovery
     FROM pg_settings WHERE name IN (${names.map(quoteText).join(', ')})`,
  );
  return new Map(rows.map((row) => [textOf(row['name']), row]));
}

function isTooHigh({ setting, source }: Row = {}): boolean {
  // ALTER SYSTEM cannot override the other sources, such as ALTER ROLE.
  const isChangeable = source === 'default' || source === 'configuration file';
  return isChangeable && (Number(setting) === 0 || Number(setting) > MAX_WAL_TIMEOUT);
}

/** With this file, PostgreSQL starts as a standby, whoever starts it. @returns whether the file was missing */
async function restoreSignalFile(dataDirectory: string): Promise<boolean> {
  const file = join(dataDirectory, 'standby.signal');
  if (await access(file).then(() => true, () => false)) return false; // oxfmt-ignore
  await replaceDurably(file, '');
  return true;
}
