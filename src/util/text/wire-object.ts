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

type Sparse<T, K extends keyof T> = Omit<T, K> & { readonly [N in K]?: T[N] };

/**
 * When decoding, omits each field listed in `names` if its value is undefined. Use this for rarely used fields, so that
 * they are optional in the TypeScript type.
 */
export function sparse<T extends object, Json, K extends keyof T>(
  type: z.ZodType<T, Json>,
  ...names: readonly K[]
): z.ZodType<Sparse<T, K>, Json> {
  return z.codec(type, z.custom<Sparse<T, K>>(), {
    decode: (from) =>
      Object.fromEntries(
        Object.entries(from).filter(([name, value]) => value !== undefined || !names.includes(name as K)),
      ) as Sparse<T, K>,
    encode: (from) => ({ ...Object.fromEntries(names.map((name) => [name, undefined])), ...from }) as never,
  });
}
