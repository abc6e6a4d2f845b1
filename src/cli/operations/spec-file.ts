import { createHash } from 'node:crypto';
import { z } from 'zod';
import { readTomlFile } from '../../config/files.js';
import { PgcmError } from '../../domain/errors.js';
import { describeChanges, hasRemovals } from '../../domain/operations/spec-changes.js';
import type { Spec } from '../../domain/operations/spec.js';
import { specFrom, specText } from './spec-text.js';

/** A file that replaces the whole spec, and the proof that its author has seen the current one. */

const SECTION = 'made-from';

/** A program that builds its file from `pgcm config list --json` has no checksum. One for 0.6.0 would leave out the pools. */
const originShape = z.strictObject({
  revision: z.int().optional(),
  checksum: z.string().optional(),
  'knows-pools': z.boolean().optional(),
});

/** Another cluster, or a restored etcd, can have other content under the same revision. */
const checksumOf = (spec: Spec): string =>
  createHash('sha256').update(specText(spec, [])).digest('hex').slice(0, 12);

/** The origin comes last, so a truncated file lacks it. */
export function specFile(spec: Spec, members: readonly string[]): string {
  return [
    specText(spec, members),
    '# Keep this section last. It shows pgcm config edit that the file is complete and current.',
    `[${SECTION}]`,
    `revision = ${spec.revision}`,
    `checksum = "${checksumOf(spec)}"`,
    '',
  ].join('\n');
}

export interface WholeSpec {
  readonly spec: Spec;
  /** Why the change needs consent. Undefined if it needs none. */
  readonly doubt: string | undefined;
}

/**
 * @param complete adds what pgcm derives from the file's content
 * @throws PgcmError `usage`
 */
export async function readSpecFile(
  file: string,
  now: Spec,
  signal: AbortSignal,
  complete = (spec: Spec): Spec => spec,
): Promise<WholeSpec> {
  const { [SECTION]: section = {}, ...table } = (await readTomlFile(file, signal)).table;
  const origin = originShape.safeParse(section).data;
  if (origin === undefined)
    throw new PgcmError(
      'usage',
      `${file}: [${SECTION}] takes only the revision and the checksum from pgcm config list. Put your own lines above that section`,
    );
  if (Object.keys(table).length === 0)
    throw new PgcmError(
      'usage',
      `${file} is empty, so nothing is changed. To remove all settings, run: pgcm config rollback 0`,
    );
  const given = complete(specFrom(table, now));
  const missesPools =
    origin.revision !== undefined && origin.checksum === undefined && origin['knows-pools'] !== true;
  const spec = missesPools && now.pools ? { ...given, pools: { ...now.pools, ...given.pools } } : given;
  return { spec, doubt: doubtAbout(file, origin, now, spec) };
}

function doubtAbout(
  file: string,
  { revision, checksum }: z.infer<typeof originShape>,
  now: Spec,
  wanted: Spec,
): string | undefined {
  if (revision === undefined)
    return hasRemovals(now, wanted)
      ? `${file} replaces all settings and rules, and would remove those that it lacks. To keep them, use pgcm config set, or begin with the whole output of pgcm config list.`
      : undefined;
  const isCurrent = revision === now.revision && (checksum === undefined || checksum === checksumOf(now));
  if (isCurrent || describeChanges(now, wanted).length === 0) return undefined;
  const source = revision === now.revision ? 'another cluster or history' : `revision ${revision}`;
  return `${file} was made from ${source}, so it can undo changes that revision ${now.revision} has. To keep them, make a new file with pgcm config list.`;
}
