import * as grpc from '@grpc/grpc-js';
import { loadSync } from '@grpc/proto-loader';
import type { Services } from 'etcd3/lib/rpc.js';
import type { Milliseconds } from '../../../domain/time.js';
import { packageFile } from '../../../util/files/package-root.js';

export type ServiceName = keyof typeof Services;

type ServiceClient = new (
  target: string,
  credentials: grpc.ChannelCredentials,
  options: grpc.ClientOptions,
) => grpc.Client;

/**
 * The client classes for etcd's gRPC services, built from the .proto files in the npm package etcd3. From that package,
 * import only etcd3/lib/rpc.js. Importing the whole package would waste 5 MB of memory in each process.
 */
const serviceClients = loadServices();

function loadServices(): Readonly<Record<string, ServiceClient>> {
  // The build copies these files, so that the program needs no node_modules.
  const file = packageFile('dist', 'pgcm', 'etcd', 'rpc.proto');
  const loaded = grpc.loadPackageDefinition(
    // Match the TypeScript types of etcd3: int64 values are strings, and fields keep their names from the .proto file.
    loadSync(file, { keepCase: true, longs: String, enums: String, defaults: true, oneofs: true }),
  );
  return loaded['etcdserverpb'] as unknown as Readonly<Record<string, ServiceClient>>;
}

/** A client for one gRPC service of an etcd member. All clients for that member share one connection. */
export function serviceClient(name: ServiceName, channel: grpc.Channel): grpc.Client {
  const Client = serviceClients[name];
  if (Client === undefined) throw new Error(`etcd3's rpc.proto has no service ${name}`);
  return new Client(channel.getTarget(), grpc.credentials.createInsecure(), { channelOverride: channel });
}

export interface KeepAlive {
  /** gRPC sends a keepalive ping after this long without traffic. */
  readonly keepAliveTime: Milliseconds;
  /** How long the answer to this ping may take. */
  readonly keepAliveTimeout: Milliseconds;
}

/**
 * The shortest time between two keepalive pings. etcd disconnects clients that ping more often ("too many pings").
 */
export const SHORTEST_KEEP_ALIVE: Milliseconds = 5_000;

export function channelOptions({ keepAliveTime, keepAliveTimeout }: KeepAlive): grpc.ChannelOptions {
  return {
    'grpc.keepalive_time_ms': Math.max(keepAliveTime, SHORTEST_KEEP_ALIVE),
    'grpc.keepalive_timeout_ms': keepAliveTimeout,
    // Give each channel its own connection. An attempt to connect to a host that is down can hang, even after the host
    // is back. If connections were shared, a new channel could get stuck on that old attempt.
    'grpc.use_local_subchannel_pool': 1,
    // Reconnect quickly. By default, gRPC waits up to two minutes between attempts.
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 500,
    // Ignore the environment variable http_proxy, which is meant for the web.
    'grpc.enable_http_proxy': 0,
    'grpc.service_config_disable_resolution': 1,
    'grpc.enable_channelz': 0,
    // The default of gRPC is 4 MiB, which is too small for a list of many keys.
    'grpc.max_receive_message_length': 64 * 1024 * 1024,
  };
}
