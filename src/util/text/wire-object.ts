import { z } from 'zod';

type CamelCase<K> = K extends `${infer First}_${infer Rest}` ? `${First}${Capitalize<CamelCase<Rest>>}` : K;
type WithoutUnit<K> = K extends `${infer Name}_ms` ? Name : K extends `${infer Name}_bytes` ? Name : K;
type InProgram<Json> = { readonly [K in keyof Json as CamelCase<WithoutUnit<K>> & string]-?: Json[K] };

/**
 * A schema for an object whose fields are named differently in JSON and in TypeScript. For example, the field
 * `max_lag_bytes` in JSON becomes `maxLag` (camel case, no unit). A missing optional field becomes undefined.
 */
export function object<S extends z.ZodRawShape>(
  shape: S,
): z.ZodType<InProgram<z.output<z.ZodObject<S>>>, z.input<z.ZodObject<S>>> {
  const names = Object.keys(shape).map((json) => {
    const name = json
      .replace(/_(ms|bytes)$/, '')
      .replace(/_(.)/g, (_, letter: string) => letter.toUpperCase());
    return { json, name };
  });
  type Fields = Record<string, unknown>;
  return z.codec(z.object(shape), z.custom<InProgram<z.output<z.ZodObject<S>>>>(), {
    decode: (from) =>
      Object.fromEntries(names.map(({ json, name }) => [name, (from as Fields)[json]])) as never,
    encode: (from) =>
      Object.fromEntries(names.map(({ json, name }) => [json, (from as Fields)[name]])) as never,
  });
}

type Absent<T, Kept> = Exclude<{ [K in keyof T]: undefined extends T[K] ? K : never }[keyof T], Kept>;
type Sparse<T, Kept> = Omit<T, Absent<T, Kept>> & { readonly [K in Absent<T, Kept>]?: T[K] };

/** Like `object`, but a missing optional field stays missing, unless it is in `kept`. */
export function sparse<S extends z.ZodRawShape, Kept extends string = never>(
  shape: S,
  ...kept: readonly Kept[]
): z.ZodType<Sparse<InProgram<z.output<z.ZodObject<S>>>, Kept>, z.input<z.ZodObject<S>>> {
  const isPresent = ([name, value]: [string, unknown]): boolean =>
    value !== undefined || kept.includes(name as Kept);
  return z.codec(object(shape), z.custom<Sparse<InProgram<z.output<z.ZodObject<S>>>, Kept>>(), {
    decode: (from) => Object.fromEntries(Object.entries(from).filter(isPresent)) as never,
    encode: (from) => from as never,
  });
}
