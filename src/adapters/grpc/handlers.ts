import type * as grpc from '@grpc/grpc-js';
import type { z } from 'zod';
import { parseAddress } from '../../domain/address.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Mandate } from '../../domain/cluster/mandate.js';
import type { NodeHealth, NodeService, PauseOrder, RejoinOutcome } from '../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../domain/time.js';
import { requireOperator, type ApiCaller } from './access.js';
import { rehearseRequest, rehearseResponse, unloggedTablesResponse } from './checkup.js';
import { optionalInt64Text } from './fields.js';
import { forecastRequest, forecastResponse, inspectResponse } from './inspection.js';
import {
  anyMessage,
  checkpointRequest,
  MEMBER,
  mappedBuffersRequest,
  endSessionsRequest,
  migrateRequest,
  parseMessage,
  pauseRequest,
  prepareMoveRequest,
  prepareTargetRequest,
  probeRequest,
  recoveryMessage,
  rejoinRequest,
  resumeRequest,
  terminateRequest,
  timestamp,
  unmigrateRequest,
  upgradeFileRequest,
} from './messages.js';
import { withinCallerTimeout } from './caller-timeout.js';
import { shownTo } from './statements.js';
import { toServiceError } from './status.js';

/** The default timeout, in ms, for a resume request that does not contain a timeout. */
const DEFAULT_RESUME_TIMEOUT = 5_000;

/**
 * The default timeout, in ms, for a rejoin request that does not contain a timeout. It is long, because a rejoin
 * restarts the old primary as a standby.
 */
const DEFAULT_REJOIN_TIMEOUT = 60_000;

/**
 * The maximum length of a PgBouncer pause, in ms. This limit applies even if the request sets `endless`. So a crashed
 * or malicious caller cannot make clients wait forever.
 */
const LONGEST_PAUSE = 3_600_000;

type Handlers = Record<string, grpc.UntypedHandleCall>;
type Call = grpc.ServerUnaryCall<unknown, object>;

/** Hooks that run before and after each gRPC call. */
export interface CallHost {
  readonly log: Log;
  /** @throws PgcmError if the caller is not allowed to use the API */
  readonly admit: (call: Call, rpc: string) => Promise<ApiCaller>;
  /** Called when an authenticated call begins. @returns a function to run when the call finishes */
  readonly begin: (call: Call) => () => void;
}

/** Returns the gRPC handlers of the failover API. Calls that the node does not implement fail with `unsupported`. */
export function handlers(node: Partial<NodeService>, host: CallHost): Handlers {
  return {
    ...observers(node, (rpc, schema, handle) => handler(rpc, schema, host, handle)),
    ...changers(node, (rpc, schema, handle) => handler(rpc, schema, host, changing(rpc, host.log, handle))),
  };
}

type Handle<S extends z.ZodType> = (
  request: z.output<S>,
  signal: AbortSignal,
  call: Call,
  caller: ApiCaller,
) => Promise<object>;

type Unary = <S extends z.ZodType>(
  rpc: string,
  schema: S,
  handle: Handle<S>,
) => grpc.handleUnaryCall<unknown, object>;

/** Wraps a call that changes something: refuses read-only callers, and logs who made each successful call. */
function changing<S extends z.ZodType>(rpc: string, log: Log, handle: Handle<S>): Handle<S> {
  return async (request, signal, call, caller) => {
    requireOperator(caller, rpc);
    const response = await handle(request, signal, call, caller);
    const { mandate } = request as { readonly mandate?: Mandate };
    const by = { peer: call.getPeer(), caller: caller.name, switchover: mandate?.switchover };
    log.info(events.serverChange, { rpc, ...by });
    return response;
  };
}

/** Handlers for the calls that return the state of the node. */
function observers(node: Partial<NodeService>, unary: Unary): Handlers {
  return {
    health_check: unary('health_check', anyMessage, async (_request, signal, call) =>
      healthMessage(
        await withinCallerTimeout(call, signal, (on) =>
          serviceWith(node, 'healthCheck', call).healthCheck(on),
        ),
      ),
    ),
    inspect: unary('inspect', anyMessage, async (_request, signal, call) => {
      const found = await withinCallerTimeout(call, signal, (on) =>
        serviceWith(node, 'inspect', call).inspect(on),
      );
      return inspectResponse.encode(found) as object;
    }),
    unlogged_tables: unary('unlogged_tables', anyMessage, async (_request, signal, call) => {
      const found = await withinCallerTimeout(call, signal, (on) =>
        serviceWith(node, 'unloggedTables', call).unloggedTables(on),
      );
      return unloggedTablesResponse.encode(found) as object;
    }),
    forecast_move: unary('forecast_move', forecastRequest, async ({ member }, signal, call) => {
      const findings = await withinCallerTimeout(call, signal, async (on) =>
        serviceWith(node, 'forecastMove', call).forecastMove?.(member, on),
      );
      return forecastResponse.encode({ findings: findings ?? [] });
    }),
    mapped_buffers: unary('mapped_buffers', mappedBuffersRequest, async ({ pids }, _signal, call, caller) => {
      // The numbers could be those of any process.
      requireOperator(caller, 'mapped_buffers');
      return (await serviceWith(node, 'mappedBuffers', call).mappedBuffers?.(pids)) as object;
    }),
    rehearse: unary('rehearse', rehearseRequest, async ({ maxAge }, signal, call) => {
      const found = await serviceWith(node, 'rehearse', call).rehearse?.(maxAge, signal);
      return (found && rehearseResponse.encode(found)) as object;
    }),
    record_seen: unary('record_seen', anyMessage, async (_request, signal, call) => {
      const seen = await serviceWith(node, 'recordSeen', call).recordSeen(signal);
      return { system: seen?.system ?? '', timeline: seen?.timeline ?? 0, counter: seen?.counter ?? 0 };
    }),
    recovery: unary('recovery', recoveryMessage, async ({ notice }, _signal, call) => ({
      notice: await serviceWith(node, 'recovery', call).recovery?.(notice),
    })),
    upgrade_file: unary('upgrade_file', upgradeFileRequest, async (part, _signal, call, caller) => {
      // The catalogs have the hashes of all passwords.
      requireOperator(caller, 'upgrade_file');
      const data = await serviceWith(node, 'upgradeFile', call).upgradeFile?.(part);
      return { exists: data !== undefined, data };
    }),
    probe: unary('probe', probeRequest, async ({ wait_ms }, signal, call, caller) => {
      // Refuse read-only callers, because a probe has side effects. On a primary, a probe consumes a transaction ID. On
      // a standby, a probe makes `pgcm supervise` expect a promotion and poll more often.
      requireOperator(caller, 'probe');
      const { inRecovery, timeline, takesWrites } = await serviceWith(node, 'probe', call).probe(
        wait_ms,
        signal,
      );
      return { in_recovery: inRecovery, timeline, takes_writes: takesWrites };
    }),
  };
}

/** Handlers for the calls that change something. */
function changers(node: Partial<NodeService>, unary: Unary): Handlers {
  return {
    pause: unary('pause', pauseRequest, async (request, signal, call) => {
      const order = pauseOrder(request);
      const createdAt = Date.now();
      await serviceWith(node, 'pause', call).pause(order, request.mandate, signal);
      return {
        created_at: timestamp(createdAt),
        expires_at: timestamp(createdAt + order.expiry),
      };
    }),
    resume: unary('resume', resumeRequest, async ({ address, timeout_ms, mandate }, signal, call) => {
      const target = address === '' ? undefined : parseAddress(address);
      await serviceWith(node, 'resume', call).resume(
        target,
        timeout_ms || DEFAULT_RESUME_TIMEOUT,
        mandate,
        signal,
      );
      return { created_at: timestamp(Date.now()) };
    }),
    migrate: unary('migrate', migrateRequest, async ({ member, mandate }, signal, call) => {
      const target = await serviceWith(node, 'migrate', call).migrate(
        member === '' ? undefined : member,
        mandate,
        signal,
      );
      return { migrating_to: target.name, address: target.address, created_at: timestamp(Date.now()) };
    }),
    unmigrate: unary('unmigrate', unmigrateRequest, async ({ mandate }, signal, call) => {
      await serviceWith(node, 'unmigrate', call).unmigrate(mandate, signal);
      return { created_at: timestamp(Date.now()) };
    }),
    checkpoint: unary('checkpoint', checkpointRequest, async ({ mandate }, signal, call) => {
      await serviceWith(node, 'checkpoint', call).checkpoint(mandate, signal);
      return {};
    }),
    prepare_target: unary(
      'prepare_target',
      prepareTargetRequest,
      async ({ member, timeout_ms: timeout, mandate }, signal, call) => ({
        state: await serviceWith(node, 'prepareTarget', call).prepareTarget(
          { member, timeout },
          mandate,
          signal,
        ),
      }),
    ),
    prepare_move: unary('prepare_move', prepareMoveRequest, async ({ mandate, ...work }, signal, call) => ({
      cached: await serviceWith(node, 'prepareMove', call).prepareMove?.(work, mandate, signal),
    })),
    terminate: unary('terminate', terminateRequest, async ({ older_than_ms, mandate }, signal, call) => {
      const ended = await serviceWith(node, 'terminate', call).terminate(
        { olderThan: older_than_ms },
        mandate,
        signal,
      );
      return { backends: ended.map(({ pid, user, age }) => ({ pid, user, age_ms: optionalInt64Text(age) })) };
    }),
    end_sessions: unary('end_sessions', endSessionsRequest, async (request, signal, call) => {
      const { pids, idle_for_ms: idleFor, timeout_ms: timeout, mandate } = request;
      const service = serviceWith(node, 'endSessions', call);
      return { pids: await service.endSessions({ pids, idleFor, timeout }, mandate, signal) };
    }),
    rejoin: unary(
      'rejoin',
      rejoinRequest,
      async ({ primary, address, timeout_ms, mandate, timeline }, signal, call) => {
        const order = {
          primary: { name: primary, address: parseAddress(address) },
          timeout: timeout_ms || DEFAULT_REJOIN_TIMEOUT,
          ...(timeline > 0 && { timeline }),
        };
        return rejoinMessage(await serviceWith(node, 'rejoin', call).rejoin(order, mandate, signal));
      },
    ),
  };
}

/**
 * Returns the service that handles a call. If the call's metadata contains a member name, this is the service for that
 * member. Otherwise, it is `node`.
 * @throws PgcmError `unsupported` if that service does not exist or does not implement `method`
 */
function serviceWith<M extends Exclude<keyof NodeService, 'on'>>(
  node: Partial<NodeService>,
  method: M,
  { metadata }: Pick<Call, 'metadata'>,
): Pick<NodeService, M> {
  const [member] = metadata.get(MEMBER);
  if (member !== undefined && node.on === undefined) {
    throw new PgcmError('unsupported', `${method}: this program handles requests only for its own host`);
  }
  const service = member === undefined ? node : (node.on?.(decodeURIComponent(String(member))) ?? {});
  if (service[method] === undefined) {
    throw new PgcmError('unsupported', `${method}: this program does not support this call`);
  }
  return service as Pick<NodeService, M>;
}

function healthMessage({ healthy, node, parts }: NodeHealth): object {
  const status = (well: boolean): string => (well ? 'HEALTHY' : 'UNHEALTHY');
  return {
    status: status(healthy),
    node,
    parts: parts.map(({ part, healthy: well, message }) => ({ name: part, status: status(well), message })),
  };
}

function rejoinMessage(outcome: RejoinOutcome): object {
  return outcome.kind === 'streaming'
    ? {
        streaming: true,
        already: outcome.already,
        why: '',
        commands: [],
        was_clean: outcome.wasClean === true,
        cut_during: outcome.cut?.during ?? '',
        cut_written: outcome.cut?.written ?? 0,
      }
    : { streaming: false, already: false, why: outcome.why, commands: outcome.commands };
}

function pauseOrder(request: z.output<typeof pauseRequest>): PauseOrder & { readonly expiry: Milliseconds } {
  const timeout = request.timeout_ms || request.timeout * 1_000;
  const expiry = request.expiry_ms || request.expiry * 1_000;
  if (expiry === 0 && !request.endless) {
    throw new PgcmError(
      'usage',
      'pause: expiry is 0. Set expiry to the time after which the pause ends, or set `endless`',
    );
  }
  return { timeout, expiry: Math.min(expiry || LONGEST_PAUSE, LONGEST_PAUSE) };
}

function handler<S extends z.ZodType>(
  rpc: string,
  schema: S,
  { log, admit, begin }: CallHost,
  handle: Handle<S>,
): grpc.handleUnaryCall<unknown, object> {
  return (call, callback) => {
    const gone = new AbortController();
    call.on('cancelled', () => gone.abort(new PgcmError('aborted', `${rpc}: the caller gave up`)));
    let may: ApiCaller['may'] = 'read';
    const answer = async (): Promise<object> => {
      let end = (): void => undefined;
      try {
        const caller = await admit(call, rpc);
        may = caller.may;
        end = begin(call);
        const response = await handle(request(schema, call.request, rpc), gone.signal, call, caller);
        return shownTo(may, response) as object;
      } catch (error) {
        log.warn(events.serverRequest, { rpc, peer: call.getPeer(), error: describeError(error) });
        throw error;
      } finally {
        end();
      }
    };
    answer().then(
      (response) => callback(null, response),
      (error: unknown) => callback(toServiceError(error, may)),
    );
  };
}

/** @throws PgcmError with the code `usage` if the request is invalid */
function request<S extends z.ZodType>(schema: S, message: unknown, rpc: string): z.output<S> {
  try {
    return parseMessage(schema, message, `the ${rpc} request is not valid`);
  } catch (error) {
    throw new PgcmError('usage', describeError(error), { cause: error });
  }
}
