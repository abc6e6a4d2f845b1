import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { loadConfig, UsageError, type Loaded, type LoadRequest } from '../../src/config/load.js';
import type { OptionName } from '../../src/config/options.js';

type Given = Partial<Omit<LoadRequest, 'flags'>> & {
  readonly flags?: Partial<Record<OptionName, string | readonly string[]>>;
  /** The text of a TOML file. The file is created and passed with --config-file. */
  readonly toml?: string;
};

const folder = mkdtempSync(join(tmpdir(), 'pgcm-config-'));
// `after` would run at the end of the first file that imports this one, and other files may share its process.
process.once('exit', () => rmSync(folder, { recursive: true }));
let files = 0;

/** Creates a temporary file that is deleted after the tests. @returns its path */
export function temporaryFile(content: string | Uint8Array, mode = 0o600): string {
  files += 1;
  const path = join(folder, `file${files}`);
  writeFileSync(path, content, { mode });
  return path;
}

export function load({ flags = {}, toml, ...request }: Given = {}): Promise<Loaded> {
  const all = toml === undefined ? flags : { ...flags, 'config-file': temporaryFile(toml) };
  return loadConfig({
    command: undefined,
    env: {},
    problems: [],
    signal: new AbortController().signal,
    ...request,
    flags: new Map(Object.entries(all).map(([name, value]) => [name as OptionName, [value].flat()])),
  });
}

/**
 * The problems that loadConfig reports. The paths of temporary files are replaced by FILE. The list is empty if there
 * are no problems.
 */
export async function problemsOf(given: Given): Promise<readonly string[]> {
  try {
    await load(given);
    return [];
  } catch (error) {
    if (!(error instanceof UsageError)) throw error;
    return error.problems.map((problem) => problem.replaceAll(/\/\S*\/pgcm-config-\w+\/file\d+/g, 'FILE'));
  }
}
