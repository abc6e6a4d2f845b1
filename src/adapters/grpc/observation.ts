import { promisify } from 'node:util';
import { gunzip, gzip } from 'node:zlib';
import { z } from 'zod';
import type { ObservationApi } from '../../domain/observation/api.js';
import type { EndpointClients } from '../../domain/observation/clients.js';
import type { Limit } from '../../domain/time.js';
import { object } from '../../util/text/wire-object.js';
import { integer, many, optionalInteger, text } from './fields.js';
import { anyMessage } from './messages.js';

/** The messages behind `pgcm clients` and `pgcm logs`. */

const bytes = z.custom<Buffer>((sent) => Buffer.isBuffer(sent));
const connection = {
  role: text,
  database: text,
  application: text,
  address: text,
  port: z.number(),
  tls: z.boolean(),
};

export const backendsResponse = object({
  backends: many(object({ ...connection, state: text, wait: text, pid: z.number(), elapsed_ms: integer })),
  error: text,
});

export const collectRequest = object({
  api: z.string().max(256),
  wait_ms: z.number().max(60_000),
  surveys: z.boolean().optional(),
});
export const collectResponse = object({ proxies: many(object({ proxy: text, version: text, data: bytes })) });
export const deliverRequest = object({ request: text, proxy: text, data: bytes, is_last: z.boolean() });

export const logsRequest = object({ since_ms: integer, until_ms: integer });
export const logsResponse = object({
  entries: many(object({ at_ms: integer, source: text, text })),
  cut_at_ms: optionalInteger,
  problems: many(text),
});

export type ApiCall = <S extends z.ZodType>(
  rpc: string,
  request: object,
  schema: S,
  timeout: Limit,
  signal: AbortSignal,
) => Promise<z.output<S>>;

export function observationCalls(call: ApiCall): ObservationApi {
  return {
    listBackends: (timeout, signal) => call('list_backends', {}, backendsResponse, timeout, signal),
    collectClients: async (order, timeout, signal) =>
      (
        await call(
          'collect_clients',
          collectRequest.encode({ ...order, surveys: order.surveys }),
          collectResponse,
          timeout,
          signal,
        )
      ).proxies,
    async deliverClients(part, timeout, signal) {
      await call('deliver_clients', deliverRequest.encode(part), anyMessage, timeout, signal);
    },
    readLogs: (span, timeout, signal) =>
      call('read_logs', logsRequest.encode(span), logsResponse, timeout, signal),
  };
}

/** A request to the API may have 16 kB. */
const PART_BYTES = 15_000;
const MOST_UNPACKED = 32 * 1_024 ** 2;

const endpoints = z.array(
  z.object({
    endpoint: text,
    clients: z.array(
      z.object({
        ...connection,
        waited: z.number().optional(),
        server: text.optional(),
        hasSession: z.boolean().optional(),
      }),
    ),
    servers: z.array(text),
    keepState: z.array(z.object({ role: text, database: text })).optional(),
    survey: z
      .object({
        carried: z.number(),
        closed: z.number(),
        groups: z.array(
          z.object({
            count: z.number(),
            user: text,
            database: text,
            application: text,
            reason: text,
            detail: text,
          }),
        ),
      })
      .optional(),
    error: text,
  }),
);

/** A proxy's list travels as compressed JSON, so the member that passes it on need not read it. */
export async function packClients(list: readonly EndpointClients[]): Promise<readonly Buffer[]> {
  const packed = await promisify(gzip)(JSON.stringify(list));
  return Array.from({ length: Math.ceil(packed.length / PART_BYTES) }, (_, at) =>
    packed.subarray(at * PART_BYTES, (at + 1) * PART_BYTES),
  );
}

export async function unpackClients(packed: Buffer): Promise<readonly EndpointClients[]> {
  const json = await promisify(gunzip)(packed, { maxOutputLength: MOST_UNPACKED });
  return endpoints.parse(JSON.parse(json.toString()));
}
