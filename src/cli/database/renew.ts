import { PgcmError } from '../../domain/errors.js';
import { askPrimary, surveyPrimary, type DatabaseRun } from './cluster.js';
import { conclude } from './results.js';

export async function renew(run: DatabaseRun, names: readonly string[]): Promise<number> {
  const { databases } = await surveyPrimary(run);
  const unknown = names.find((name) => !databases.some((one) => one.name === name));
  if (unknown !== undefined)
    throw new PgcmError(
      'refused',
      `the primary has no database ${JSON.stringify(unknown)}. See: pgcm database list`,
    );
  for (const database of names) await askPrimary(run, { kind: 'renew', database });
  return conclude(run.context, `Each running proxy now renews its pools for ${names.join(', ')}.`);
}
