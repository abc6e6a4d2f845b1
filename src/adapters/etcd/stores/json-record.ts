import { z } from 'zod';
import { quote } from '../../../domain/address.js';
import { describeError, PgcmError } from '../../../domain/errors.js';
import type { Revision } from '../../../domain/routing/route.js';
import { unlessThrown } from '../../../util/outcomes.js';
import type { KeyValue } from '../client/kv.js';

export { object, sparse } from '../../../util/text/wire-object.js';

/**
 * The format of a JSON document that pgcm stores in etcd or prints as command output. One zod schema validates the
 * JSON, and converts it to and from TypeScript types. docs/reference/records.md is generated from this schema.
 */
export class JsonRecord<T, Json = unknown> {
  /** The name of this record in error messages, for example `pause request`. */
  readonly name: string;
  readonly schema: z.ZodType<T, Json>;
  protected readonly maxBytes: number;

  /** @param maxBytes the size limit; `parse` rejects larger values without parsing them */
  constructor(name: string, maxBytes: number, schema: z.ZodType<T, Json>) {
    this.name = name;
    this.schema = schema;
    this.maxBytes = maxBytes;
  }

  /**
   * @param where - The etcd key of the value. Used in error messages.
   * @throws PgcmError `invalid-answer`, with a message that lists the invalid fields
   */
  parse(value: Buffer, where: string): T {
    const refuse = (why: string): PgcmError =>
      new PgcmError('invalid-answer', `${quote(where, 200)} is not a valid ${this.name}: ${why}`);
    if (value.length > this.maxBytes) {
      throw refuse(`it has ${value.length} bytes, but only ${this.maxBytes} are allowed`);
    }
    const json = unlessThrown((): unknown => JSON.parse(value.toString('utf8')));
    if (json === undefined) throw refuse('it is not JSON');
    const parsed = z.safeDecode(this.schema, json as Json);
    if (!parsed.success) throw refuse(describeIssues(parsed.error));
    return parsed.data;
  }

  serialise(value: T): string {
    const encoded = z.safeEncode(this.schema, value);
    if (encoded.success) return JSON.stringify(encoded.data);
    throw new PgcmError('internal', `this ${this.name} cannot be written: ${describeIssues(encoded.error)}`);
  }
}

/** The first three problems, each with the name of its field. */
function describeIssues({ issues }: z.ZodError): string {
  const texts = issues.slice(0, 3).map(({ path, message }) => {
    const at = path.map(String).join('.');
    return `${at === '' ? '' : `${quote(at)}: `}${message}`;
  });
  return texts.join('; ') + (issues.length > 3 ? `; and ${issues.length - 3} more` : '');
}

/*
 * The functions below define the types of fields. Long lists and long human-readable texts are truncated, so that a
 * record stays valid even if it contains, for example, a very long error message. Values that programs act on (ids,
 * revisions, kinds) are rejected if they are invalid.
 */

// Each step of a chain builds another schema, and every command builds hundreds of fields. So they share their first steps.
const texts = new Map<number, z.ZodString>();
const anyDuration = z.number().overwrite((value) => Math.max(0, Math.round(value * 1_000) / 1_000));
const anyCount = z.number().int().min(0).max(Number.MAX_SAFE_INTEGER);
const anyFlag = z.boolean();
const anyDate = z.iso.datetime({ offset: true });
const anyDecimal = z.string().regex(/^(?:0|[1-9]\d{0,19})$/);

/**
 * Human-readable text, truncated to `max` characters. Line breaks and control characters are replaced with spaces, so
 * the text is safe to print on a terminal.
 */
export function text(max: number, description: string): z.ZodString {
  return texts
    .getOrInsertComputed(max, () =>
      z.string().overwrite((value) => shorten(changeText?.(value, max) ?? value, max)),
    )
    .meta({ description });
}

type TextChange = (text: string, max: number) => string;

let changeText: TextChange | undefined;

/** While `convert` runs, every `text` field passes `change`. A schema also serves for output, which keeps its texts. */
export function changingTexts<T>(change: TextChange, convert: () => T): T {
  changeText = change;
  try {
    return convert();
  } finally {
    changeText = undefined;
  }
}

export const isForStore = (): boolean => changeText !== undefined;

export function shorten(value: string, max: number): string {
  const line = value
    .slice(0, 2 * max)
    .replace(/\s*[\p{Cc}\u2028\u2029]+\s*/gu, ' ')
    .trim();
  return line.length > max ? `${line.slice(0, max - 3)}...` : line;
}

/**
 * Matches a valid id. Only safe characters are allowed, because ids are used in etcd keys and in names that pgcm passes
 * to other programs.
 */
export const ID = /^[A-Za-z0-9][A-Za-z0-9._:@-]{0,127}$/;

const anyId = z.string().regex(ID);

export function id(description: string): z.ZodString {
  return anyId.meta({ description });
}

export function list<T extends z.ZodType>(
  item: T,
  max: number,
  description: string,
): z.ZodType<readonly z.output<T>[], readonly z.input<T>[]> {
  return z
    .array(item)
    .overwrite((items) => items.slice(0, max))
    .meta({ description });
}

/** Milliseconds, with at most three decimals. */
export function duration(description: string): z.ZodNumber {
  return anyDuration.meta({ description });
}

export function count(description: string): z.ZodNumber {
  return anyCount.meta({ description });
}

export function flag(description: string): z.ZodBoolean {
  return anyFlag.meta({ description });
}

export function choice<const T extends readonly string[]>(
  values: T,
  description: string,
): z.ZodType<T[number], T[number]> {
  return z.enum(values).meta({ description });
}

/** Like `choice`, but a value that a later release has added counts as `unknown`. */
export function openChoice<const T extends readonly string[]>(
  values: T,
  description: string,
): z.ZodType<T[number] | 'unknown', T[number] | 'unknown'> {
  const all = [...values, 'unknown'];
  return z
    .string()
    .overwrite((value) => (all.includes(value) ? value : 'unknown'))
    .meta({ description, enum: all });
}

/** An RFC 3339 timestamp, for display only. pgcm never calculates with it, because clocks can jump. */
export function date(description: string): z.ZodISODateTime {
  return anyDate.meta({ description });
}

/** A 64-bit integer as text, because JSON parsers round numbers above 2^53. */
export function decimal(description: string): z.ZodString {
  return anyDecimal.meta({ description });
}

export function revision(description: string): z.ZodType<Revision, string> {
  return z
    .codec(decimal(''), z.bigint(), { decode: (value) => BigInt(value), encode: String })
    .meta({ description });
}

export interface RecordReading<T> {
  readonly values: readonly T[];
  /** One error message for each value that could not be read. */
  readonly problems: readonly string[];
}

type Parsed<T> = { readonly value: T } | { readonly problem: string };

/**
 * Parses all records under an etcd key prefix, and caches each result until the record changes. This saves work,
 * because a command that watches 200 proxies receives all 200 records whenever one of them changes.
 */
export class RecordReader<T> {
  readonly #record: JsonRecord<T>;
  readonly #prefix: string;
  readonly #idOf: (value: T) => string | undefined;
  #parsed = new Map<string, { readonly value: Buffer; readonly parsed: Parsed<T> }>();

  /**
   * @param idOf returns a record's id. A record is rejected unless its etcd key is `prefix` followed by this id. If
   * `idOf` returns undefined, this check is skipped.
   */
  constructor(
    record: JsonRecord<T>,
    prefix: string,
    idOf: (value: T) => string | undefined = () => undefined,
  ) {
    this.#record = record;
    this.#prefix = prefix;
    this.#idOf = idOf;
  }

  /** Returns the records in the same order as `kvs`. Ignores the keys outside the prefix. */
  read(kvs: readonly KeyValue[]): RecordReading<T> {
    const before = this.#parsed;
    this.#parsed = new Map();
    const values: T[] = [];
    const problems: string[] = [];
    for (const kv of kvs.filter(({ key }) => key.startsWith(this.#prefix))) {
      const known = before.get(kv.key);
      const parsed = known?.value.equals(kv.value) === true ? known.parsed : this.#parse(kv);
      this.#parsed.set(kv.key, { value: kv.value, parsed });
      if ('value' in parsed) values.push(parsed.value);
      else problems.push(parsed.problem);
    }
    return { values, problems };
  }

  #parse({ key, value }: KeyValue): Parsed<T> {
    try {
      const parsed = this.#record.parse(value, key);
      const recordId = this.#idOf(parsed);
      if (recordId === undefined || key === this.#prefix + recordId) return { value: parsed };
      return {
        problem: `the key ${quote(key, 200)} contains the ${this.#record.name} of ${quote(recordId)}`,
      };
    } catch (error) {
      return { problem: describeError(error) };
    }
  }
}
