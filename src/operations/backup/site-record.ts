import { z } from 'zod';
import { inheritance } from '../../adapters/postgres/data/inheritance.js';
import { roleState } from '../../adapters/postgres/roles/role-states.js';
import { unlessThrown } from '../../util/outcomes.js';

/** The record of the site has what a new cluster needs, and a backup lacks or has only in an older state. */
export const SITE_RECORD = 'pgcm-site.json';

const FORMAT = 1;

/** Without the cluster's values of these, a replay fails, commit timestamps are erased, or extensions do not work. */
export const DATA_SETTINGS = [
  'max_locks_per_transaction',
  'max_prepared_transactions',
  'shared_preload_libraries',
  'track_commit_timestamp',
] as const;

export type DataSettings = Readonly<Record<(typeof DATA_SETTINGS)[number], string>>;

const siteRecord = inheritance
  .pick({ syncMode: true, syncStandbys: true, bouncer: true, pools: true, hashes: true })
  .extend({
    /** See `RuleFiles`. */
    rules: z
      .record(z.string().regex(/^(pg_hba|pg_ident|pgcm-names-\d+)\.conf$/), z.string())
      .refine((files) => 'pg_hba.conf' in files && 'pg_ident.conf' in files),
    /** The primary's values of `DATA_SETTINGS`. Releases up to 0.3.0 do not record them. */
    settings: z.record(z.string(), z.string()).optional(),
    /** The settings of `pgcm config`, for a follower, whose backup can be years old. */
    config: z.record(z.string().regex(/^[\w.]+$/), z.string()).optional(),
    /** The libraries, locales and dictionaries that the primary lacks itself: see `missingFilesIn`. Omitted while they are unknown. */
    missingFiles: z.array(z.string()).readonly().optional(),
    /** The primary's roles, and when it has first seen them so. Releases up to 0.7.0 do not record them. */
    roles: z.object({ since: z.iso.datetime(), all: z.array(roleState).readonly() }).optional(),
  });

export type Site = z.infer<typeof siteRecord>;

export const siteText = (site: Site): string => `${JSON.stringify({ pgcm_site: FORMAT, ...site })}\n`;

/** @returns undefined if the text is damaged, or has a newer format */
export function parseSite(text: string): Site | undefined {
  return unlessThrown(() => siteRecord.extend({ pgcm_site: z.literal(FORMAT) }).parse(JSON.parse(text)));
}
