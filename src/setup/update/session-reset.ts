import { iniItems } from '../../adapters/pgbouncer/ini-syntax.js';
import { parseTemplate } from './template-entries.js';

/** The settings that reset a pooled backend after each transaction. */
export const RESET_SETTINGS: readonly string[] = ['server_reset_query_always', 'server_reset_query'];

/**
 * Why the reset could break this site's own configuration, or undefined if it is safe to add.
 * @param files the texts of the template, and of the files that it includes
 */
export function whyNoReset(files: readonly string[]): string | undefined {
  const lines = files.flatMap((text) => [...iniItems(text)].map((item) => item.text));
  if (!lines.some((line) => /\bconnect_query\s*=.*\b(set|set_config|prepare|temp|temporary)\b/i.test(line)))
    return undefined;
  return 'the reset would undo your connect_query, so pooled clients still share their settings. Move them to ALTER ROLE ... SET or ALTER DATABASE ... SET, and run this command again';
}

/** Whether a template lets PgBouncer run pgcm's reset. */
export function usesReset(template: string): boolean {
  return parseTemplate(template).entries.some(({ text }) => text === 'server_reset_query = {{SessionReset}}');
}
