import { statePath } from './state-paths.js';
import { asText, readState } from './state-reader.js';

const id = asText(/^([\da-f-]{36})?$/i, 'the ID of this host');

/** Undefined if the file is missing or empty. @throws PgcmError `invalid-answer` if it is damaged */
export async function storedHostId(stateDirectory: string): Promise<string | undefined> {
  return (await readState(statePath(stateDirectory, 'host'), 'host', id)) || undefined;
}
