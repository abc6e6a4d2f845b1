import { z } from 'zod';
import { Statement } from '../../domain/checks/statements.js';
import type { ApiCaller } from './access.js';
import { text } from './fields.js';
import { withoutStatements } from '../../util/text/postgres-texts.js';

/** A field with SQL. Encoding leaves it a `Statement`: only `shownTo` makes it a string, for a known caller. */
export const statement = z.codec(z.union([text, z.instanceof(Statement)]), z.instanceof(Statement), {
  decode: (sent) => (typeof sent === 'string' ? new Statement(sent) : sent),
  encode: (value) => value,
});

/** Prepares a response for sending. A reader gets no statement, neither as a field nor quoted in a text, and only the public text of a problem. */
export function shownTo(may: ApiCaller['may'], value: unknown): unknown {
  if (value instanceof Statement) return may === 'everything' ? value.sql : '';
  if (typeof value === 'string') return textFor(may, value);
  if (Array.isArray(value)) return value.map((item) => shownTo(may, item));
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  const isHidden = may !== 'everything' && 'public_text' in value && value.public_text !== '';
  const shown = isHidden ? { ...value, text: value.public_text } : value;
  return Object.fromEntries(Object.entries(shown).map(([name, field]) => [name, shownTo(may, field)]));
}

export const textFor = (may: ApiCaller['may'], words: string): string =>
  may === 'everything' ? words : withoutStatements(words);
