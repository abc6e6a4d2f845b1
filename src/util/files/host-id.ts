import { readGuarded } from './guarded-paths.js';
import { ifExists } from './if-exists.js';
import { statePath } from './state-paths.js';

/** Any text is an ID. Undefined if the file is missing or empty. */
export async function storedHostId(stateDirectory: string): Promise<string | undefined> {
  return (await ifExists(readGuarded(statePath(stateDirectory, 'host'))))?.toString().trim() || undefined;
}
