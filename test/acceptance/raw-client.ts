import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';

/**
 * A client for the gRPC API of `pgcm supervise`. It uses only the .proto file, and none of pgcm's code. Usage on a
 * playground host:
 * `node raw-client.js HOST:PORT RPC [REQUEST-AS-JSON]`. Prints the response as JSON. If the call fails, prints
 * `{"code": ..., "details": ...}`, and exits with status 1.
 */
const [endpoint = '', rpc = '', request = '{}'] = process.argv.slice(2);
const proto = join(import.meta.dirname, '..', '..', '..', 'proto', 'failover.proto');
const loaded = grpc.loadPackageDefinition(loadSync(proto, { keepCase: true, longs: String, enums: String }));
const { Failover } = loaded['failover'] as { Failover: grpc.ServiceClientConstructor };
const client = new Failover(endpoint, grpc.credentials.createInsecure());

const metadata = new grpc.Metadata();
metadata.set('authorization', `Bearer ${readFileSync('/etc/pgcm/api-token', 'utf8').trim()}`);

type Done = (error: grpc.ServiceError | null, response: unknown) => void;
type Method = (request: unknown, metadata: grpc.Metadata, done: Done) => void;
(client[rpc] as Method).call(client, JSON.parse(request), metadata, (error, response) => {
  console.log(JSON.stringify(error ? { code: grpc.status[error.code], details: error.details } : response));
  client.close();
  process.exitCode = error ? 1 : 0;
});
