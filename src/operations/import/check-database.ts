import { type ImportProblem, about } from './problems.js';
import { type Rehearsed, rehearse } from './schema/rehearsal.js';
import type { ImportTask } from './task.js';
import { privilegeRules, OBSTACLE_RULES, NOTE_RULES, type SourceRule, KEYLESS_TABLES } from './rules.js';
import { databaseIn, propertiesOf } from './databases.js';
import { publicationsOn } from './tables/publications.js';
import { type ImportServer, OWN, rejectionOf, type ImportServers, ident, isAccepted } from './servers.js';
import { renumberedTypes, typesWarning } from './schema/objects.js';
import { readTable } from './confinement/statements.js';
import { asObstacle, exposures } from './confinement/exposure.js';
import { describeChanged } from './schema/differences.js';
import { jobsLeftBehind } from './tables/extension-rows.js';
import { platform } from '../../util/this-platform.js';

/** The part of `pgcm import check` that concerns one database. */

export interface DatabaseCheck {
  readonly obstacles: readonly ImportProblem[];
  readonly notes: readonly ImportProblem[];
  /** Undefined if an obstacle has prevented the rehearsal. */
  readonly rehearsed?: Rehearsed;
}

/** Later failures of a rehearsal mostly follow from the first ones. */
const MAX_FAILURES = 5;

export async function checkDatabase(
  task: ImportTask,
  name: string,
  hasBegun: boolean,
): Promise<DatabaseCheck> {
  const { source, cluster } = task;
  // Its work tables would get remedies that disturb it.
  if (await source.has(name, `pg_trigger WHERE tgname = 'repack_trigger'`))
    return {
      obstacles: [{ text: 'pg_repack is running, or has left its trigger behind. Wait for its end' }],
      notes: [],
    };
  const lacking = [
    ...(await applyRules(source, name, privilegeRules(ident(source.login.user)))),
    ...(await lackingInCluster(task, name)),
  ];
  const exposed = await exposures(task, name);
  const unaccepted = task.operation.acceptsFunctions ? [] : exposed.map(asObstacle);
  // Even planning a query can run a table's functions.
  const unmatched =
    unaccepted.length > 0 ? new Map<string, ImportProblem>() : await unmatchedTables(source, name);
  const obstacles = [
    ...lacking,
    ...unaccepted,
    ...(await applyRules(source, name, OBSTACLE_RULES, [...unmatched.keys()])),
    ...unmatched.values(),
  ];
  const notes = [...(await applyRules(source, name, NOTE_RULES)), ...(unaccepted.length > 0 ? [] : exposed)];

  const present = await databaseIn(cluster, name);
  const isTaken = present === 'used' || present === 'opened' || (present === 'copy' && !hasBegun);
  if (isTaken)
    obstacles.push({
      text: `the cluster has a database of this name, with contents. Rename it, or write ${source.nameOf(name)}=NEW_NAME after the URI`,
    });
  if (present === 'empty') notes.push({ text: "the cluster's empty database of this name is replaced" });
  if (!hasBegun && (await publicationsOn(source, name)).length > 0)
    obstacles.push({
      text: `the source has the publications ${OWN}* of another import. Finish or cancel that import, or drop its publications and its slot`,
    });
  const types = await renumberedTypes(source, name);
  if (types.length > 0) notes.push({ text: typesWarning(types) });
  if (isTaken || lacking.length > 0 || unaccepted.length > 0)
    return {
      obstacles,
      notes: [...notes, { text: 'the schema has had no trial run yet, so the next check may find more' }],
    };

  const rehearsed = await rehearse(task, name);
  const { failures, differences, lostRights } = rehearsed;
  obstacles.push(...failures.filter(({ statements = [] }, at) => at < MAX_FAILURES || statements.length > 0));
  const losses = [...describeChanged(differences), ...lostRights, ...(await jobsLeftBehind(task, name))];
  if (failures.length === 0)
    notes.push(
      ...about(
        losses,
        'the switch will ask about these differences',
        'Remove them, or plan on --accept-differences',
      ),
    );
  return { obstacles, notes, rehearsed };
}

/** @param skipped names that have an obstacle of their own */
async function applyRules(
  source: ImportServer,
  database: string,
  rules: readonly SourceRule[],
  skipped: readonly string[] = [],
): Promise<readonly ImportProblem[]> {
  const problems: ImportProblem[] = [];
  for (const { sql, text, remedy } of rules) {
    const rows = (await source.rows<{ name: string; statement?: string | null }>(database, sql)).filter(
      ({ name }) => !skipped.includes(name),
    );
    const statements = rows.flatMap(({ statement }) => statement ?? []);
    const cured = rows.filter(({ statement }) => statement).map(({ name }) => name);
    // These are a problem of their own, so that the script marks them.
    const byHand = rows.filter(({ statement }) => !statement).map(({ name }) => name);
    problems.push(
      ...about(cured, text, remedy).map((one) => ({ ...one, statements })),
      ...about(byHand, text, remedy),
    );
  }
  return problems;
}

const NO_SUCH_OPERATOR = '42883';

/** The tables that have no key, and a column whose values cannot be compared, such as json. */
async function unmatchedTables(
  source: ImportServer,
  database: string,
): Promise<ReadonlyMap<string, ImportProblem>> {
  const found = new Map<string, ImportProblem>();
  for (const table of await source.list(database, KEYLESS_TABLES)) {
    const error = await rejectionOf(
      readTable(source, database, table, `SELECT FROM (SELECT DISTINCT * FROM ONLY ${table}) t LIMIT 0`),
    );
    if (error?.state === NO_SUCH_OPERATOR)
      found.set(table, {
        text: `${error.reason}. So replication cannot find the rows of ${table}. Add a primary key`,
      });
  }
  return found;
}

async function lackingInCluster(
  { source, cluster }: ImportServers,
  name: string,
): Promise<readonly ImportProblem[]> {
  const available = await cluster.list('postgres', 'SELECT name FROM pg_available_extensions');
  const extensions = await source.list(name, 'SELECT extname FROM pg_extension');
  const problems = [
    ...about(
      extensions.filter((one) => !available.includes(one)),
      'the cluster lacks these extensions',
      'Install them on every member',
    ),
  ];
  if (
    extensions.includes('pg_cron') &&
    (await cluster.value('postgres', `SELECT current_setting('cron.database_name', true)`)) !== name
  )
    problems.push({
      text: `pg_cron needs settings in the cluster. With pgcm config set --restart, add it to shared_preload_libraries, and set cron.database_name=${name} and cron.use_background_workers=on`,
    });
  const { datcollate = '', datctype = '' } = await propertiesOf(source, name);
  for (const locale of new Set([datcollate, datctype]))
    if (!(await isAccepted(cluster.rows('postgres', `SELECT set_config('lc_time', $1, true)`, locale))))
      problems.push({
        text: `the cluster lacks the locale ${locale}. Add it on every member with ${platform.commands.addLocale}, and run: pgcm restart`,
      });
  return problems;
}
