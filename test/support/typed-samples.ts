import assert from 'node:assert/strict';
import { fileURLToPath } from 'node:url';
import { API, SignatureKind, TypeFlags, type Checker, type Program, type Type } from 'typescript/sync';
import type { Draw } from './property.js';
import { Statement } from '../../src/domain/checks/statements.js';

const root = fileURLToPath(new URL('../../../', import.meta.url));

function found<T>(value: T | undefined, what: string): T {
  assert.ok(value, `the compiler does not know ${what}`);
  return value;
}

/** Returns the value for a field whose type is too wide, such as a date in a string. Otherwise undefined. */
export type Hint = (field: string, kind: 'string' | 'number', draw: Draw) => unknown;

/**
 * Makes random values from the types of the source, as the compiler sees them. Every optional field is set, and every
 * list has items. So a field is in the samples as soon as it is in the type.
 */
export class TypedSamples {
  readonly #api = new API({ cwd: root });
  readonly #program: Program;
  readonly #checker: Checker;
  readonly #hint: Hint;
  readonly #fields = new Map<number, readonly (readonly [string, Type])[]>();

  constructor(hint: Hint) {
    const snapshot = this.#api.createSnapshot({ openProjects: [`${root}tsconfig.json`] });
    const project = found(snapshot.getProjects()[0], 'tsconfig.json');
    this.#program = project.program;
    this.#checker = project.checker;
    this.#hint = hint;
  }

  close(): void {
    this.#api.close();
  }

  /** The type of a constant that `file` exports, or the interface of that name. */
  exported(file: string, name: string): Type {
    const module = found(
      this.#checker.getSymbolAtLocation(found(this.#program.getSourceFile(root + file), file)),
      file,
    );
    const symbol = found(
      this.#checker.getExportsOfModule(module).find((one) => one.name === name),
      name,
    );
    return /^[A-Z]/.test(name)
      ? this.#checker.getDeclaredTypeOfSymbol(symbol)
      : this.#checker.getTypeOfSymbol(symbol);
  }

  fields(type: Type): readonly (readonly [string, Type])[] {
    const fields =
      this.#fields.get(type.id) ??
      type.getProperties().map((field) => [field.name, this.#checker.getTypeOfSymbol(field)] as const);
    this.#fields.set(type.id, fields);
    return fields;
  }

  /** The parameters of a method, and its result without the promise. */
  method(type: Type, name: string): { parameters: readonly (readonly [string, Type])[]; result: Type } {
    const method = found(new Map(this.fields(type)).get(name), name).getNonNullableType();
    const signature = found(this.#checker.getSignaturesOfType(method, SignatureKind.Call)[0], name);
    return {
      parameters: signature.getParameters().map((one) => [one.name, this.#checker.getTypeOfSymbol(one)]),
      result: found(this.#checker.getAwaitedType(this.#checker.getReturnTypeOfSignature(signature)), name),
    };
  }

  sample(type: Type, field: string, draw: Draw): unknown {
    const { flags } = type;
    if (flags & (TypeFlags.Undefined | TypeFlags.Void)) return undefined;
    if (type.isLiteralType()) return type.value;
    if (type.isUnionType()) {
      const set = type.getTypes().filter((one) => !(one.flags & TypeFlags.Undefined));
      return this.sample(draw.one(...set), field, draw);
    }
    // A branded type is a primitive and a marker.
    const parts = type.isIntersectionType() ? type.getTypes() : [type];
    const has = (flag: TypeFlags): boolean => parts.some((one) => one.flags & flag);
    if (has(TypeFlags.String) || has(TypeFlags.Unknown))
      return this.#hint(field, 'string', draw) ?? `w${draw.int(1, 9_999)}`;
    if (has(TypeFlags.Number)) return this.#hint(field, 'number', draw) ?? draw.int(1, 99);
    if (has(TypeFlags.BigInt)) return BigInt(draw.int(1, 999)) << 50n;
    if (!has(TypeFlags.Object))
      throw new Error(`no sample for ${field}: ${this.#checker.typeToString(type)}`);
    if (type.getSymbol()?.name === 'Buffer') return Buffer.from([draw.int(0, 255), 0, 255]);
    if (type.getSymbol()?.name === 'Statement') return new Statement(`sql${draw.int(1, 9_999)}`);
    const two = <T>(make: () => T): T[] => [make(), make()];
    if (type.getSymbol()?.name === 'ReadonlyMap' && type.isTypeReference()) {
      const pair = this.#checker.getTypeArguments(type);
      return new Map(two(() => pair.map((one) => this.sample(one, field, draw)) as [unknown, unknown]));
    }
    const item = type.getNumberIndexType();
    const entry = type.getStringIndexType();
    if (entry !== undefined) {
      const key = (): unknown => this.#hint(`${field} key`, 'string', draw) ?? `k${draw.int(1, 9_999)}`;
      return Object.fromEntries(two(() => [key(), this.sample(entry, field, draw)]));
    }
    if (item !== undefined) return two(() => this.sample(item, field, draw));
    return Object.fromEntries(
      this.fields(type).map(([name, inner]) => [name, this.sample(inner, `${field}.${name}`, draw)]),
    );
  }
}
