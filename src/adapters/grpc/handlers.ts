import type * as grpc from '@grpc/grpc-js';
import type { z } from 'zod';
import { parseAddress } from '../../domain/address.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Mandate } from '../../domain/cluster/mandate.js';
import type { NodeHealth, NodeService, PauseOrder, RejoinOutcome } from '../../domain/cluster/node-api.js';
import type { Milliseconds } from '../../domain/time.js';
import { requireIdentity, requireOperator, type ApiCaller } from './access.js';
import { rehearseRequest, rehearseResponse, unloggedTablesResponse } from './checkup.js';
import { optionalInt64Text } from './fields.js';
import { forecastRequest, forecastResponse, inspectResponse } from './inspection.js';
import {
  anyMessage,
  checkpointRequest,
  databasesMessage,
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
import {
  backendsResponse,
  collectRequest,
  collectResponse,
  deliverRequest,
  logsRequest,
  logsResponse,
} from './observation.js';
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
export function handlers(node: Partial<NodeService>, host: CallHost): Record<string, grpc.UntypedHandleCall> {
  return Object.fromEntries(
    Object.entries(RPCS).map(([name, one]) => [name, handler(name, one, node, host)]),
  );
}

interface Context {
  readonly caller: ApiCaller;
  readonly signal: AbortSignal;
  /** Aborts `work` shortly before the caller's timeout. */
  readonly inTime: <T>(work: (signal: AbortSignal) => Promise<T>) => Promise<T>;
}

interface Rpc<S extends z.ZodType = z.ZodType> {
  /** A read-only caller may only `read`. What is `private` also needs a protected API. The log says who has made each successful `change`. */
  readonly kind: 'read' | 'restricted' | 'private' | 'change';
  readonly schema: S;
  answer(node: Required<NodeService>, request: z.output<S>, context: Context): Promise<unknown>;
}

function rpc<S extends z.ZodType>(kind: Rpc['kind'], schema: S, answer: Rpc<S>['answer']): Rpc {
  return { kind, schema, answer };
}

const RPCS: Readonly<Record<string, Rpc>> = {
  health_check: rpc('read', anyMessage, async (node, _request, { inTime }) =>
    healthMessage(await inTime((on) => node.healthCheck(on))),
  ),
  inspect: rpc('read', anyMessage, async (node, _request, { inTime }) =>
    inspectResponse.encode(await inTime((on) => node.inspect(on))),
  ),
  unlogged_tables: rpc('read', anyMessage, async (node, _request, { inTime }) =>
    unloggedTablesResponse.encode(await inTime((on) => node.unloggedTables(on))),
  ),
  forecast_move: rpc('read', forecastRequest, async (node, { member }, { inTime }) =>
    forecastResponse.encode({ findings: await inTime((on) => node.forecastMove(member, on)) }),
  ),
  rehearse: rpc('read', rehearseRequest, async (node, { maxAge }, { signal }) =>
    rehearseResponse.encode(await node.rehearse(maxAge, signal)),
  ),
  record_seen: rpc('read', anyMessage, async (node, _request, { signal }) => {
    const seen = await node.recordSeen(signal);
    return { system: seen?.system ?? '', timeline: seen?.timeline ?? 0, counter: seen?.counter ?? 0 };
  }),
  recovery: rpc('read', recoveryMessage, async (node, { notice }) => ({
    notice: await node.recovery(notice),
  })),

  deliver_clients: rpc('read', deliverRequest, async (node, part, { caller }) => {
    await node.deliverClients(part, caller.name);
    return {};
  }),

  list_backends: rpc('private', anyMessage, async (node, _request, { signal }) =>
    backendsResponse.encode(await node.listBackends(signal)),
  ),
  collect_clients: rpc('private', collectRequest, async (node, order, { signal }) =>
    collectResponse.encode({ proxies: await node.collectClients(order, signal) }),
  ),
  read_logs: rpc('private', logsRequest, async (node, span, { signal }) =>
    logsResponse.encode(await node.readLogs(span, signal)),
  ),

  // The numbers could be those of any process.
  mapped_buffers: rpc('restricted', mappedBuffersRequest, (node, { pids }) => node.mappedBuffers(pids)),
  // The catalogs have the hashes of all passwords.
  upgrade_file: rpc('restricted', upgradeFileRequest, async (node, part) => {
    const data = await node.upgradeFile(part);
    return { exists: data !== undefined, data };
  }),
  // The history says who has made each change.
  databases: rpc('restricted', databasesMessage, async (node, { json }, { caller, signal }) => ({
    json: await node.databases(json, caller.name, signal),
  })),
  // A probe has side effects. On a primary, a probe consumes a transaction ID. On a standby, a probe makes
  // `pgcm supervise` expect a promotion and poll more often.
  probe: rpc('restricted', probeRequest, async (node, { wait_ms }, { signal }) => {
    const { inRecovery, timeline, takesWrites } = await node.probe(wait_ms, signal);
    return { in_recovery: inRecovery, timeline, takes_writes: takesWrites };
  }),

  pause: rpc('change', pauseRequest, async (node, request, { signal }) => {
    const order = pauseOrder(request);
    const createdAt = Date.now();
    await node.pause(order, request.mandate, signal);
    return { created_at: timestamp(createdAt), expires_at: timestamp(createdAt + order.expiry) };
  }),
  resume: rpc('change', resumeRequest, async (node, { address, timeout_ms, mandate }, { signal }) => {
    const target = address === '' ? undefined : parseAddress(address);
    await node.resume(target, timeout_ms || DEFAULT_RESUME_TIMEOUT, mandate, signal);
    return { created_at: timestamp(Date.now()) };
  }),
  migrate: rpc('change', migrateRequest, async (node, { member, mandate }, { signal }) => {
    const target = await node.migrate(member === '' ? undefined : member, mandate, signal);
    return { migrating_to: target.name, address: target.address, created_at: timestamp(Date.now()) };
  }),
  unmigrate: rpc('change', unmigrateRequest, async (node, { mandate }, { signal }) => {
    await node.unmigrate(mandate, signal);
    return { created_at: timestamp(Date.now()) };
  }),
  checkpoint: rpc('change', checkpointRequest, async (node, { mandate }, { signal }) => {
    await node.checkpoint(mandate, signal);
    return {};
  }),
  prepare_target: rpc('change', prepareTargetRequest, async (node, request, { signal }) => {
    const { member, timeout_ms: timeout, mandate } = request;
    return { state: await node.prepareTarget({ member, timeout }, mandate, signal) };
  }),
  prepare_move: rpc('change', prepareMoveRequest, async (node, { mandate, ...work }, { signal }) => ({
    cached: await node.prepareMove(work, mandate, signal),
  })),
  terminate: rpc('change', terminateRequest, async (node, { older_than_ms, mandate }, { signal }) => {
    const ended = await node.terminate({ olderThan: older_than_ms }, mandate, signal);
    return { backends: ended.map(({ pid, user, age }) => ({ pid, user, age_ms: optionalInt64Text(age) })) };
  }),
  end_sessions: rpc('change', endSessionsRequest, async (node, request, { signal }) => {
    const { pids, idle_for_ms: idleFor, timeout_ms: timeout, mandate } = request;
    return { pids: await node.endSessions({ pids, idleFor, timeout }, mandate, signal) };
  }),
  rejoin: rpc('change', rejoinRequest, async (node, request, { signal }) => {
    const order = {
      primary: { name: request.primary, address: parseAddress(request.address) },
      timeout: request.timeout_ms || DEFAULT_REJOIN_TIMEOUT,
      ...(request.timeline > 0 && { timeline: request.timeline }),
    };
    return rejoinMessage(await node.rejoin(order, request.mandate, signal));
  }),
};

/**
 * Returns the service that handles a call. If the call's metadata contains a member name, this is the service for that
 * member. Otherwise, it is `node`. A method throws PgcmError `unsupported` if that service does not exist or lacks it.
 */
function serviceFor(node: Partial<NodeService>, { metadata }: Call): Required<NodeService> {
  const get = (_target: object, method: keyof NodeService): unknown => {
    const [member] = metadata.get(MEMBER);
    if (member !== undefined && node.on === undefined) {
      throw new PgcmError('unsupported', `${method}: this program handles requests only for its own host`);
    }
    const service = member === undefined ? node : (node.on?.(decodeURIComponent(String(member))) ?? {});
    if (service[method] === undefined) {
      throw new PgcmError('unsupported', `${method}: this program does not support this call`);
    }
    return service[method].bind(service);
  };
  return new Proxy({}, { get }) as Required<NodeService>;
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

function handler(
  name: string,
  served: Rpc,
  node: Partial<NodeService>,
  { log, admit, begin }: CallHost,
): grpc.handleUnaryCall<unknown, object> {
  return (call, callback) => {
    const gone = new AbortController();
    call.on('cancelled', () => gone.abort(new PgcmError('aborted', `${name}: the caller gave up`)));
    let may: ApiCaller['may'] = 'read';
    const answer = async (): Promise<object> => {
      let end = (): void => undefined;
      try {
        const caller = await admit(call, name);
        may = caller.may;
        end = begin(call);
        const request = requestIn(served.schema, call.request, name);
        if (served.kind !== 'read') requireOperator(caller, name);
        if (served.kind === 'private') requireIdentity(caller, name);
        const inTime: Context['inTime'] = (work) => withinCallerTimeout(call, gone.signal, work);
        const response = await served.answer(serviceFor(node, call), request, {
          caller,
          signal: gone.signal,
          inTime,
        });
        if (served.kind === 'change') {
          const switchover = (request as { readonly mandate?: Mandate }).mandate?.switchover;
          log.info(events.serverChange, { rpc: name, peer: call.getPeer(), caller: caller.name, switchover });
        }
        return shownTo(may, response) as object;
      } catch (error) {
        log.warn(events.serverRequest, { rpc: name, peer: call.getPeer(), error: describeError(error) });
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
function requestIn(schema: z.ZodType, message: unknown, name: string): unknown {
  try {
    return parseMessage(schema, message, `the ${name} request is not valid`);
  } catch (error) {
    throw new PgcmError('usage', describeError(error), { cause: error });
  }
}
