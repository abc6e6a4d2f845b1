import type * as grpc from '@grpc/grpc-js';
import { ProtoFile } from '../../util/net/proto-file.js';

let loaded: ProtoFile | undefined;

const file = (): ProtoFile => (loaded ??= new ProtoFile('failover'));

/** The gRPC definition of the failover API. */
export function failoverService(): grpc.ServiceDefinition {
  return file().service('failover.Failover');
}

/** For a process that takes part in switchovers: clients must not wait while it generates the code for a message. */
export function compileMessages(): void {
  file().compile();
}
