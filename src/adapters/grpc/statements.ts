import { z } from 'zod';
import { Statement, withoutStatements } from '../../domain/checks/statements.js';
import type { ApiCaller } from './access.js';
import { text } from './fields.js';

/** A field with SQL. Encoding leaves it a `Statement`: only `shownTo` makes it a string, for a known caller. */
export const statement = z.codec(z.union([text, z.instanceof(Statement)]), z.instanceof(Statement), {
  decode: (sent) => (typeof sent === 'string' ? new Statement(sent) : sent),
  encode: (value) => value,
});

/** Prepares a response for sending. A reader gets no statement, neither as a field nor quoted in a text. */
export function shownTo(may: ApiCaller['may'], value: unknown): unknown {
  if (value instanceof Statement) return may === 'everything' ? value.sql : '';
  if (typeof value === 'string') return textFor(may, value);
  if (Array.isArray(value)) return value.map((item) => shownTo(may, item));
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, shownTo(may, field)]));
}

export const textFor = (may: ApiCaller['may'], words: string): string =>
  may === 'everything' ? words : withoutStatements(words);
