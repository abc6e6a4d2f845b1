import { stat } from 'node:fs/promises';
import { resolve } from 'node:path';
import { WITHOUT_LOG } from '../../../domain/routing/session-settings.js';
import type { Milliseconds } from '../../../domain/time.js';
import { INSUFFICIENT_PRIVILEGE, sqlState, textOf, type Session } from '../client/connection.js';

/** A promotion reloads the configuration. So it brings edits into effect that no rehearsal has met. */

/** Numbers and these names only tune, or pgcm sets them itself in a promotion. */
const HARMLESS =
  '^(log_|enable_|track_|debug_|jit|autovacuum|wal_|archive_|primary_|synchronous_standby_names)';

/** A file can spell an unchanged value in other ways, so only the time of the file proves an edit. One that keeps an older time is missed. */
const DIFFERING = `${WITHOUT_LOG}
  WITH files AS (
    SELECT DISTINCT ON (lower(name)) lower(name) AS name, setting, sourcefile FROM pg_file_settings
    ORDER BY lower(name), seqno DESC)
  SELECT s.name, f.sourcefile AS file, s.sourcefile AS loaded_from
  FROM pg_settings s LEFT JOIN files f ON f.name = lower(s.name)
  WHERE s.context NOT IN ('postmaster', 'internal') AND s.name !~ '${HARMLESS}'
    AND (s.vartype NOT IN ('integer', 'real') OR s.name ~ '_timeout$')
    AND s.source IN ('default', 'configuration file') AND (f.name IS NOT NULL OR s.source <> 'default')
    AND lower(coalesce(f.setting, s.boot_val, '')) NOT IN (lower(s.setting), lower(current_setting(s.name)))
    AND (s.vartype, s.setting, lower(coalesce(f.setting, ''))) NOT IN (('bool', 'on', 'true'), ('bool', 'off', 'false'))
  ORDER BY 1`;

/** PostgreSQL does not show what it has loaded from these files. */
const LOADED = `
  SELECT extract(epoch FROM pg_conf_load_time())::float8 * 1000 AS at, setting AS file FROM pg_settings
  WHERE name IN ('hba_file', 'ident_file') OR (name IN ('ssl_cert_file', 'ssl_key_file') AND current_setting('ssl')::bool)
  ORDER BY name`;

/** Whoever writes a file needs a moment for the reload. */
const GRACE: Milliseconds = 5_000;

/** The settings and files that were edited after the last reload. */
export async function unloadedEdits(data: string, session: Session): Promise<readonly string[]> {
  const differing = await session.query(DIFFERING).catch((error: unknown) => {
    // The checkup reports the missing privilege.
    if (sqlState(error) === INSUFFICIENT_PRIVILEGE) return [];
    throw error;
  });
  const loaded = await session.query(LOADED);
  const isEdited = async (file: string): Promise<boolean> => {
    const { mtimeMs = 0 } =
      (file === '' ? undefined : await stat(resolve(data, file)).catch(() => undefined)) ?? {};
    return mtimeMs > Number(loaded[0]?.['at']) && mtimeMs < Date.now() - GRACE;
  };
  const edits: string[] = [];
  for (const { name, file, loaded_from: old } of differing)
    if ((await isEdited(textOf(file))) || (await isEdited(textOf(old)))) edits.push(textOf(name));
  for (const { file } of loaded) if (await isEdited(textOf(file))) edits.push(textOf(file));
  return edits;
}
