import { z } from 'zod';
import { inheritance } from '../../adapters/postgres/data/inheritance.js';

/** The record of the site has what a new cluster needs, and a backup lacks or has only in an older state. */
export const SITE_RECORD = 'pgcm-site.json';

const FORMAT = 1;

const siteRecord = inheritance.omit({ notes: true }).extend({
  /** See `RuleFiles`. */
  rules: z
    .record(z.string().regex(/^(pg_hba|pg_ident|pgcm-names-\d+)\.conf$/), z.string())
    .refine((files) => 'pg_hba.conf' in files && 'pg_ident.conf' in files),
});

export type Site = z.infer<typeof siteRecord>;

export const siteText = (site: Site): string => `${JSON.stringify({ pgcm_site: FORMAT, ...site })}\n`;

/** @returns undefined if the text is damaged, or has a newer format */
export function parseSite(text: string): Site | undefined {
  try {
    return siteRecord.extend({ pgcm_site: z.literal(FORMAT) }).parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}
