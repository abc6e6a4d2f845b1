import { asPostgres } from '../../playground/cluster.js';
import type { Site } from './site.js';

/** A mistake that the administrator has made. */
export interface Mistake {
  /** Describes the mistake, for the log of the test. */
  readonly description: string;
  /**
   * Tries to end the mistake. Returns a message for the log, or undefined if it must be called again, for example
   * because a host is off. A mistake that pgcm must survive without help has no `end`.
   */
  readonly end?: () => Promise<string | undefined>;
}

/** A shell glob with one match. */
export const configFile = '/etc/postgresql/*/main/postgresql.conf';
export const reloadSql = 'select pg_reload_conf()';

/** Runs each statement in its own transaction. Returns the output, or undefined after an error. */
export async function trySql(site: Site, node: string, ...statements: string[]): Promise<string | undefined> {
  const psql = ['psql', '-XAtq', '-v', 'ON_ERROR_STOP=1', ...statements.flatMap((sql) => ['-c', sql])];
  const { status, stdout } = await site.attempt(node, 'timeout', '5', ...asPostgres(...psql));
  return status === 0 ? stdout.trim() : undefined;
}

/**
 * Returns a command that edits postgresql.conf. It removes the lines that it has added earlier with the same `label`,
 * and appends `lines`.
 */
export function editCommand(label: string, lines: readonly string[]): string[] {
  const script = `file=$(echo ${configFile}); mark=" # torture: $1"; shift
    cp -p "$file" "$file.draft"
    { sed "/$mark$/d" "$file"; for line; do echo "$line$mark"; done; } >"$file.draft"
    mv "$file.draft" "$file"`;
  return ['flock', '/run/lock/torture', 'sh', '-euc', script, 'sh', label, ...lines];
}

/** Edits postgresql.conf (see editCommand), and reloads it if PostgreSQL answers. Returns whether the file was edited. */
export async function editConfig(
  site: Site,
  node: string,
  label: string,
  lines: readonly string[],
  reloads = true,
): Promise<boolean> {
  const { status } = await site.attempt(node, ...editCommand(label, lines));
  if (status === 0 && reloads) await trySql(site, node, reloadSql);
  return status === 0;
}

/** Runs `change` on all these nodes at once. Returns the nodes on which it succeeded. */
export async function onEach(
  nodes: readonly string[],
  change: (node: string) => Promise<boolean>,
): Promise<readonly string[]> {
  const done = await Promise.all(nodes.map(change));
  return nodes.filter((_, index) => done[index]);
}
