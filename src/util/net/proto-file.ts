import { readFileSync } from 'node:fs';
import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import protobuf from 'protobufjs/light.js';
import { packageFile } from '../files/package-root.js';

/** What the build makes of a .proto file. All names include their package. */
interface ProtoDescription {
  readonly types: Readonly<Record<string, TypeDescription>>;
  readonly services: Readonly<Record<string, readonly MethodDescription[]>>;
}

interface TypeDescription {
  readonly package: string;
  readonly nested: Record<string, protobuf.AnyNestedObject>;
  /** The types of its fields. */
  readonly needs: readonly string[];
}

interface MethodDescription {
  readonly name: string;
  readonly request: string;
  readonly response: string;
  readonly requestStream: boolean;
  readonly responseStream: boolean;
}

/**
 * The gRPC services of a .proto file. A command uses few of its types, so each is built at its first use. The library
 * proto-loader would build them all, which delays every command.
 *
 * Fields keep their names from the file. A 64-bit number or an enum becomes a string, and a missing field its default.
 */
export class ProtoFile {
  readonly #description: ProtoDescription;
  readonly #root = new protobuf.Root();
  readonly #added = new Set<string>();
  readonly #types = new Map<string, protobuf.Type>();
  readonly #conversion: protobuf.IConversionOptions;

  /** @param more with `oneofs`, a message also says which field of each oneof is set */
  constructor(name: 'etcd' | 'failover', more: Pick<protobuf.IConversionOptions, 'oneofs'> = {}) {
    const text = readFileSync(packageFile('dist', 'pgcm', `${name}.proto.json`), 'utf8');
    this.#description = JSON.parse(text) as ProtoDescription;
    this.#conversion = { longs: String, enums: String, defaults: true, ...more };
  }

  /** @param name with its package, such as `failover.Failover` */
  service(name: string): ServiceDefinition {
    const methods = this.#description.services[name];
    if (methods === undefined) throw new Error(`there is no gRPC service ${name}`);
    const define = (method: MethodDescription): MethodDefinition<object, object> => ({
      path: `/${name}/${method.name}`,
      requestStream: method.requestStream,
      responseStream: method.responseStream,
      requestSerialize: (message) => encode(this.#type(method.request), message),
      requestDeserialize: (bytes) => this.#decode(this.#type(method.request), bytes),
      responseSerialize: (message) => encode(this.#type(method.response), message),
      responseDeserialize: (bytes) => this.#decode(this.#type(method.response), bytes),
    });
    return Object.fromEntries(methods.map((method) => [method.name, define(method)]));
  }

  /** Generates the code for every type now. Otherwise the first use of a type does. */
  compile(): void {
    for (const name of Object.keys(this.#description.types)) this.#add(name);
    this.#root.resolveAll();
    this.#compile(this.#root);
  }

  #compile(within: protobuf.NamespaceBase): void {
    if (within instanceof protobuf.Type) this.#decode(within, encode(within, {}));
    for (const inner of within.nestedArray) if (inner instanceof protobuf.Namespace) this.#compile(inner);
  }

  #type(name: string): protobuf.Type {
    return this.#types.getOrInsertComputed(name, () => {
      this.#add(name);
      return this.#root.resolveAll().lookupType(name);
    });
  }

  #add(name: string): void {
    const type = this.#description.types[name];
    if (type === undefined || this.#added.has(name)) return;
    this.#added.add(name);
    this.#root.define(type.package).addJSON(type.nested);
    for (const needed of type.needs) this.#add(needed);
  }

  #decode(type: protobuf.Type, bytes: Buffer): object {
    return type.toObject(type.decode(bytes), this.#conversion);
  }
}

function encode(type: protobuf.Type, message: object): Buffer {
  return type.encode(type.fromObject(message)).finish() as Buffer;
}
