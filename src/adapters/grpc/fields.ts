import { z } from 'zod';
import { int64Text } from './messages.js';

/** The types of fields that several messages of proto/failover.proto share. */

export const text = z.string().max(10_000);

/** On the wire, an empty string means "unknown". */
export const optionalText = z.codec(text, z.string().optional(), {
  decode: (sent) => (sent === '' ? undefined : sent),
  encode: (value) => value ?? '',
});

export const integer = z.codec(int64Text, z.number(), { decode: Number, encode: optionalInt64Text });

/** On the wire, -1 means "unknown". */
export const optionalInteger = z.codec(int64Text, z.number().optional(), {
  decode: (sent) => (Number(sent) < 0 ? undefined : Number(sent)),
  encode: optionalInt64Text,
});

/** Rounds a number, and formats it as a decimal string for an int64 field. Undefined becomes -1. */
export function optionalInt64Text(value: number | undefined): string {
  return String(value === undefined ? -1 : Math.round(value));
}

export function many<T extends z.ZodType>(item: T): z.ZodType<readonly z.output<T>[], readonly z.input<T>[]> {
  return z.array(item).max(10_000);
}

/** An optional field that contains a nested message. The library protobufjs gives null if the message is missing. */
export function optional<T extends z.ZodType>(
  message: T,
): z.ZodType<z.output<T> | undefined, z.input<T> | null> {
  return z.codec(message.nullable(), z.custom<z.output<T> | undefined>(), {
    decode: (sent) => sent ?? undefined,
    encode: (value) => value ?? null,
  });
}
