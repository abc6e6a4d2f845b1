import { numberOf } from '../../../domain/checks/versions.js';
import { waitSettings, type WaitLimit } from '../../../domain/routing/wait-limits.js';
import { itemsOfFile } from '../ini-file.js';
import { parametersOf } from '../ini-syntax.js';
import type { SettingValues } from '../override-table.js';

const KINDS_OF_ENTRY: ReadonlyMap<string, string> = new Map([
  ['users', 'the user'],
  ['databases', 'the database'],
]);

/** A week. A longer limit ends no wait. */
const LONGEST_SECONDS = 604_800;

function limitsAmong(values: Iterable<readonly [string, string]>, entry: string): readonly WaitLimit[] {
  return [...new Map(values)].flatMap(([setting, value]) => {
    const seconds = Number(value);
    const isLimit = waitSettings.includes(setting) && seconds > 0 && seconds <= LONGEST_SECONDS;
    return isLimit ? { setting, entry, limit: Math.round(seconds * 1_000) } : [];
  });
}

/**
 * The console does not show the limits of single users and databases, so they come from PgBouncer's file.
 * @param settings from SHOW CONFIG
 */
export async function waitLimitsOf(
  settings: SettingValues,
  version: string,
  signal: AbortSignal,
): Promise<readonly WaitLimit[]> {
  const file = settings.get('conffile');
  const entries = new Map<string, string>();
  let kind: string | undefined;
  for (const item of file === undefined ? [] : await itemsOfFile(file, signal)) {
    if (item.kind === 'heading') kind = KINDS_OF_ENTRY.get(item.name.trim().toLowerCase());
    else if (item.kind === 'entry' && kind !== undefined) entries.set(`${kind} ${item.key}`, item.value);
  }
  const ofEntries = [...entries].flatMap(([entry, text]) => limitsAmong(parametersOf(text) ?? [], entry));
  // Before 1.26, the query_timeout of a user begins only when the statement gets its server.
  const isEarlier = numberOf(version) < numberOf('1.26');
  return [
    ...limitsAmong(settings, ''),
    ...ofEntries.filter(({ setting }) => !isEarlier || setting !== 'query_timeout'),
  ];
}
