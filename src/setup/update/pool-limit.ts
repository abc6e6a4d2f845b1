import { iniItems } from '../../adapters/pgbouncer/ini-syntax.js';

/** The settings that limit all pools together. */
export const POOL_LIMITS = ['max_db_connections', 'max_user_connections'];

/** Settings and parameters that show that a site has sized its pools itself, or needs a connection for each client. */
const OWN_SIZING =
  /\b(default_pool_size(?!\s*=\s*20\s*$)|(min_|reserve_)?pool_size|reserve_pool|max_(db|user)_connections|pool_mode(?=\s*=\s*'?session))\s*=/i;

/**
 * Why the limit for all pools could slow down this site, or undefined if it is safe to add.
 * @param files the texts of the template, and of the files that it includes
 * @param inUse how many connections to PostgreSQL the pooled PgBouncer has now
 */
export function whyNoPoolLimit(files: readonly string[], inUse: number, limit: number): string | undefined {
  const lines = files.flatMap((text) => [...iniItems(text)].map((item) => item.text.trim()));
  const own = lines.map((line) => OWN_SIZING.exec(line)?.[1]).find((name) => name !== undefined);
  const advice = 'See "Connections to PostgreSQL" in docs/connect.md';
  if (own !== undefined) return `you have sized the pools yourself, with ${own}. ${advice}`;
  return inUse > limit ? `PgBouncer has ${inUse} connections to PostgreSQL now. ${advice}` : undefined;
}
