import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import type { Mandate } from '../../domain/cluster/mandate.js';
import { MOST_PARTS, preparationTasks } from '../../domain/cluster/preparation.js';

/**
 * Schemas for the messages in proto/failover.proto. Every received message is validated here, because the library
 * protobufjs silently coerces invalid values, such as numbers that are too large.
 */
const status = z.enum(['UNKNOWN', 'HEALTHY', 'UNHEALTHY']);

/** gRPC represents an int64 as decimal text. */
export const int64Text = z.string().regex(/^-?\d{1,19}$/);
const int64 = int64Text.transform(Number).pipe(z.number().int());

/** A duration in a request. A value of more than one day is certainly a mistake. */
const spanMs = int64.pipe(z.number().min(0).max(86_400_000));
const spanS = z.number().int().min(0).max(86_400);

/** The name of a member, a database or a user. */
export const name = z.string().max(256);

/**
 * The id of a switchover. It becomes part of object names in the cluster manager, so only safe characters are allowed.
 */
const switchover = z.string().regex(/^[A-Za-z0-9][A-Za-z0-9-]{0,63}$/);

/** A mandate identifies the switchover that sent the request. If a request has none, protobufjs gives null. */
const mandate = z
  .object({
    switchover,
    lock_revision: z.string().regex(/^[1-9]\d{0,18}$/),
    no_rejoin: z.boolean(),
    without_login: z.boolean(),
    handover_ms: z.number().int().min(0).max(86_400_000),
  })
  .nullable()
  .transform((sent): Mandate | undefined => {
    if (sent === null) return undefined;
    const found: Mandate = {
      switchover: sent.switchover,
      lockRevision: BigInt(sent.lock_revision),
      ...(sent.handover_ms > 0 && { handover: sent.handover_ms }),
      ...(sent.without_login && { withoutLogin: true }),
    };
    return sent.no_rejoin ? { ...found, noRejoin: true } : found;
  });

const neededMandate = mandate.transform((sent, context): Mandate => {
  if (sent !== undefined) return sent;
  context.addIssue({ code: 'custom', message: 'is missing' });
  return z.NEVER;
});

export const pauseRequest = z.object({
  timeout: spanS,
  expiry: spanS,
  timeout_ms: spanMs,
  expiry_ms: spanMs,
  endless: z.boolean(),
  mandate,
});
export const resumeRequest = z.object({ address: z.string().max(64), timeout_ms: spanMs, mandate });
export const migrateRequest = z.object({ member: name, mandate });
export const unmigrateRequest = z.object({ mandate });
export const checkpointRequest = z.object({ mandate: neededMandate });
export const prepareTargetRequest = z.object({
  member: name.min(1),
  timeout_ms: spanMs,
  mandate: neededMandate,
});
const cached = z
  .array(
    z.object({
      tablespace: z.uint32(),
      database: z.uint32(),
      node: z.uint32(),
      parts: z.array(z.uint32()).max(MOST_PARTS),
    }),
  )
  .max(MOST_PARTS);
export const prepareMoveRequest = z.object({
  task: z.enum(preparationTasks),
  cached,
  mandate: neededMandate,
});
export const prepareMoveResponse = z.object({ cached });
export const terminateRequest = z.object({ older_than_ms: spanMs, mandate: neededMandate });
const pids = z.array(z.number().int()).max(100_000);
const moment = z.number().int().min(0).max(10_000);
export const endSessionsRequest = z.object({
  pids,
  idle_for_ms: moment,
  timeout_ms: moment,
  mandate: neededMandate,
});
export const mappedBuffersRequest = z.object({ pids });
export const mappedBuffersResponse = z.object({ bytes: int64, exiting: z.number().int() });
export const rejoinRequest = z.object({
  primary: name.min(1),
  address: z.string().max(64),
  timeout_ms: spanMs,
  mandate: neededMandate,
  timeline: z.number().int().min(0),
});

/**
 * `wait_ms`: how long the server waits for a promotion. The limit is only 10 s, so that the server does not keep
 * waiting on behalf of a client that has died.
 */
export const probeRequest = z.object({ wait_ms: z.number().int().min(0).max(10_000) });

export const healthCheckResponse = z.object({
  status,
  node: name,
  parts: z.array(z.object({ name: z.string().max(64), status, message: z.string() })).max(64),
});

export const migrateResponse = z.object({ migrating_to: name.min(1), address: z.string() });

export const upgradeFileRequest = z.object({
  upgrade: z.string().regex(/^\w{1,64}$/),
  name: z.enum(['stopped.json', 'linked.json', 'files.tar.gz']),
  offset: z.coerce.number().int().min(0),
});

export const upgradeFileResponse = z.object({ exists: z.boolean(), data: z.instanceof(Buffer) });

export const recordSeenResponse = z.object({
  system: z.string().regex(/^\d{0,20}$/),
  timeline: z.number().int().min(0),
  counter: int64.pipe(z.number().min(0)),
});

export const databasesMessage = z.object({ json: z.string() });

export const recoveryMessage = z.object({ notice: z.string() });

export const probeResponse = z.object({
  in_recovery: z.boolean(),
  timeline: z.number().int().min(0),
  takes_writes: z.boolean(),
});

export const prepareTargetResponse = z.object({ state: z.enum(['ready', 'not-synchronous', 'replaying']) });

export const terminateResponse = z.object({
  backends: z.array(z.object({ pid: z.number().int(), user: name, age_ms: int64 })).max(10_000),
});

export const endSessionsResponse = z.object({ pids });

export const rejoinResponse = z.object({
  streaming: z.boolean(),
  already: z.boolean(),
  why: z.string(),
  commands: z.array(z.string()).max(64),
  was_clean: z.boolean(),
  cut_during: z.enum(['exits', 'checkpoint']).optional().catch(undefined),
  cut_written: int64,
});

export const anyMessage = z.object({});

/**
 * Normally, a gRPC server acts on its own host. To make the server act on a member on another host, the caller puts the
 * name of that member into this gRPC metadata key.
 */
export const MEMBER = 'pgcm-member';

/** Builds the `mandate` field of a request. Omits the field if `sent` is undefined. */
export function mandateMessage(sent: Mandate | undefined): { mandate?: object } {
  if (sent === undefined) return {};
  const { switchover: id, lockRevision, noRejoin = false, handover = 0, withoutLogin = false } = sent;
  return {
    mandate: {
      switchover: id,
      lock_revision: String(lockRevision),
      no_rejoin: noRejoin,
      without_login: withoutLogin,
      handover_ms: Math.ceil(handover),
    },
  };
}

/** @throws PgcmError `invalid-answer` if `message` does not match `schema`. The error lists the invalid fields. */
export function parseMessage<T extends z.ZodType>(schema: T, message: unknown, what: string): z.output<T> {
  const parsed = schema.safeParse(message);
  if (parsed.success) return parsed.data;
  const fields = parsed.error.issues.map((issue) => `${issue.path.join('.') || 'message'}: ${issue.message}`);
  throw new PgcmError('invalid-answer', `${what}: ${fields.join('; ')}`, { cause: parsed.error });
}

/**
 * Converts milliseconds since 1970 to a google.protobuf.Timestamp. Do not use a Date instead: protobufjs would send
 * every Date as 1970-01-01.
 */
export function timestamp(ms: number): { seconds: number; nanos: number } {
  const seconds = Math.floor(ms / 1_000);
  return { seconds, nanos: Math.round((ms - seconds * 1_000) * 1e6) };
}
