import { PgcmError } from '../../domain/errors.js';
import type { UpgradeFindings } from '../../domain/operations/upgrade-state.js';
import { textOf } from '../../adapters/postgres/client/connection.js';
import { prepareRunning } from '../../adapters/postgres/data/create.js';
import { analyseDatabase, QUIET } from './analyse.js';
import { namesEverywhere, some } from './survey.js';
import type { Tools } from './tools.js';

/** The primary's work once the new version runs. */

/** pg_upgrade has analysed the catalogs, and a bad plan for a small table does no harm. */
const LARGEST_TABLES = `SELECT string_agg(name, ', ') AS names FROM (
  SELECT oid::regclass::text AS name FROM pg_class WHERE oid >= 16384 AND relkind IN ('r', 'm') AND pg_relation_size(oid) > 80000
  ORDER BY pg_relation_size(oid) DESC) AS tables`;

const OUTDATED_EXTENSIONS =
  'SELECT name FROM pg_available_extensions WHERE installed_version <> default_version';

/** ANALYZE evaluates the expressions of indexes. So its error can quote a row, and must not get into etcd. */
async function analyse(tools: Tools, database: string, work: Promise<unknown>): Promise<void> {
  try {
    await work;
  } catch (error) {
    const { code, severity } = ((error as Error).cause ?? {}) as { code?: string; severity?: string };
    if (severity === undefined) throw error;
    const where = `See ${tools.options.logFile} on ${tools.options.member}`;
    throw new PgcmError(
      'unavailable',
      `in the database ${database}, PostgreSQL has reported the error ${code ?? ''}. ${where}`,
    );
  }
}

/** Clients wait for this, but only for a moment. So the largest tables come first. */
export async function analyseRoughly(tools: Tools): Promise<void> {
  for (const database of await tools.databases()) {
    const [{ names } = {}] = await tools.ask(LARGEST_TABLES, database);
    if (names)
      await analyse(
        tools,
        database,
        tools.ask([`${QUIET}; SET default_statistics_target = 1`, `ANALYZE ${textOf(names)}`], database),
      );
  }
}

export async function afterwards(tools: Tools): Promise<UpgradeFindings> {
  // A new version can have new roles that pgcm needs.
  await prepareRunning(tools.options, tools.signal);
  for (const database of await tools.databases())
    await analyse(tools, database, analyseDatabase(tools.loginTo(database), tools.signal));
  const outdated = await namesEverywhere(tools, OUTDATED_EXTENSIONS);
  const names = [...new Set(outdated.map(([, name]) => name))];
  const where = (name: string): string =>
    some(outdated.filter(([, one]) => one === name).map(([database]) => database));
  return {
    lines: names.map(
      (name) => `The extension ${name} has an update. In ${where(name)}, run: ALTER EXTENSION ${name} UPDATE`,
    ),
  };
}
