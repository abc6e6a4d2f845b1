import { hostname } from 'node:os';
import { quote } from '../../domain/address.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { shellWord } from '../text/shell-word.js';
import { readGuarded } from './guarded-paths.js';
import { ifExists } from './if-exists.js';
import { damageMeanings, type StateFile } from './state-damage.js';

/** Throws if the text is damaged. */
export type StateParser<T> = (text: string) => T;

/** A file whose damage stands for cautious content needs that content. */
export type StateReading<T> =
  | [name: StateFile<{ absent: string } | { error: string }>, parse: StateParser<T>]
  | [name: StateFile<{ assumed: string }>, parse: StateParser<T>, assumed: T];

/**
 * Reads a state file, and treats damage as state-damage.ts declares. A read that fails is no damage: it may work next time.
 * @returns undefined if the file is missing
 * @throws PgcmError `invalid-answer` with the remedy, or the parser's `unsupported` for a newer format
 */
export async function readState<T>(file: string, ...reading: StateReading<T>): Promise<T | undefined> {
  const text = (await ifExists(readGuarded(file)))?.toString();
  return text === undefined ? undefined : stateIn(text, file, ...reading);
}

/** Like `readState`, for text that had to be read synchronously, or as another user. */
export function stateIn<T>(
  text: string,
  file: string,
  ...[name, parse, assumed]: StateReading<T>
): T | undefined {
  try {
    return parse(text);
  } catch (error) {
    const meaning = damageMeanings[name];
    if ('assumed' in meaning) return assumed;
    if (hasCode(error, 'unsupported')) throw error;
    if ('absent' in meaning) return undefined;
    // Other messages may quote secrets.
    const detail = error instanceof Mismatch ? `: ${error.message}` : '';
    const remedy = meaning.error.replace('FILE', () => shellWord(file));
    throw new PgcmError('invalid-answer', `${file} on ${hostname()} is damaged${detail}. ${remedy}`);
  }
}

class Mismatch extends Error {}

export function asJson<T>(schema: { parse(value: unknown): T }): StateParser<T> {
  return (text) => schema.parse(JSON.parse(text));
}

/** For text without secrets. Blanks and line ends around it do not count. */
export function asText(pattern: RegExp, expected: string): StateParser<string> {
  return (text) => {
    if (pattern.test(text.trim())) return text.trim();
    throw new Mismatch(`it contains ${quote(text.trim())} instead of ${expected}`);
  };
}
