import { hostname } from 'node:os';
import { z } from 'zod';
import { FORMAT, newerFormatError } from '../domain/formats.js';

const version = z.object({ format: z.coerce.number() });

/**
 * Parses a JSON file of the installation. A file without the field `format` has format 1. Use z.looseObject in `schema`,
 * so that fields of a later release survive when the file is written again.
 * @throws PgcmError `unsupported` if the file has a newer format
 */
export function parseStored<T>(schema: z.ZodType<T>, text: string, file: string): T {
  const json: unknown = JSON.parse(text);
  const format = version.safeParse(json).data?.format ?? FORMAT;
  if (format > FORMAT) throw newerFormatError(file, format, hostname());
  return schema.parse(json);
}

/** Adds the format version to a value that is about to be stored. */
export const withFormat = <T extends object>(value: T): T => ({ format: FORMAT, ...value });
