import type * as grpc from '@grpc/grpc-js';
import {
  loadSync,
  type AnyDefinition,
  type MessageTypeDefinition,
  type PackageDefinition,
} from '@grpc/proto-loader';
import { packageFile } from '../../util/files/package-root.js';

let loaded: grpc.ServiceDefinition | undefined;

/**
 * Returns the gRPC definition of the failover API, from proto/failover.proto. Loading takes 30 ms, so the result is
 * cached.
 */
export function failoverService(): grpc.ServiceDefinition {
  return (loaded ??= load());
}

function load(): grpc.ServiceDefinition {
  const definition = loadSync(packageFile('proto', 'failover.proto'), {
    keepCase: true, // keep the snake_case names from the .proto file
    longs: String,
    enums: String,
    defaults: true,
  });
  compile(definition);
  const service = definition['failover.Failover'];
  if (service === undefined || 'format' in service)
    throw new Error('proto/failover.proto has no service failover.Failover');
  return service;
}

/**
 * protobufjs generates the code for a message type when the type is first used. This function uses every type once, so
 * that all the code is generated in advance. Otherwise, generating the code (25 ms) would delay clients during the
 * first switchover.
 */
function compile(definition: PackageDefinition): void {
  for (const type of Object.values(definition)) {
    if (isMessage(type)) type.deserialize(type.serialize({}));
  }
}

function isMessage(type: AnyDefinition): type is MessageTypeDefinition<object, object> {
  return type['format'] === 'Protocol Buffer 3 DescriptorProto';
}
