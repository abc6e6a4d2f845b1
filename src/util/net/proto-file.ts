import type { MethodDefinition, ServiceDefinition } from '@grpc/grpc-js';
import protobuf from 'protobufjs';

/**
 * The gRPC services of a .proto file. The library proto-loader would also build a descriptor of each type, which only
 * gRPC's reflection needs, and which delays every command.
 *
 * Fields keep their names from the file. A 64-bit number or an enum becomes a string, and a missing field its default.
 */
export class ProtoFile {
  readonly #root: protobuf.Root;
  readonly #conversion: protobuf.IConversionOptions;

  /** @param more with `oneofs`, a message also says which field of each oneof is set */
  constructor(path: string, more: Pick<protobuf.IConversionOptions, 'oneofs'> = {}) {
    this.#root = new protobuf.Root().loadSync(path, { keepCase: true });
    this.#conversion = { longs: String, enums: String, defaults: true, ...more };
  }

  /** @param name with its package, such as `failover.Failover` */
  service(name: string): ServiceDefinition {
    const service = this.#root.lookupService(name);
    const define = (method: protobuf.Method): MethodDefinition<object, object> => {
      const request = service.lookupType(method.requestType);
      const response = service.lookupType(method.responseType);
      return {
        path: `/${name}/${method.name}`,
        requestStream: method.requestStream === true,
        responseStream: method.responseStream === true,
        requestSerialize: (message) => encode(request, message),
        requestDeserialize: (bytes) => this.#decode(request, bytes),
        responseSerialize: (message) => encode(response, message),
        responseDeserialize: (bytes) => this.#decode(response, bytes),
      };
    };
    return Object.fromEntries(service.methodsArray.map((method) => [method.name, define(method)]));
  }

  /** Generates the code for every type now. Otherwise the first use of a type does. */
  compile(within: protobuf.NamespaceBase = this.#root): void {
    if (within instanceof protobuf.Type) this.#decode(within, encode(within, {}));
    for (const inner of within.nestedArray) if (inner instanceof protobuf.Namespace) this.compile(inner);
  }

  #decode(type: protobuf.Type, bytes: Buffer): object {
    return type.toObject(type.decode(bytes), this.#conversion);
  }
}

function encode(type: protobuf.Type, message: object): Buffer {
  return type.encode(type.fromObject(message)).finish() as Buffer;
}
