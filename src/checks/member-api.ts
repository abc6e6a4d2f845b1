import { hasCode, PgcmError } from '../domain/errors.js';
import type { NodeApi } from '../domain/cluster/node-api.js';

/**
 * Returns a failover API client for a member that has no `pgcm supervise` of its own. Several supervise processes on
 * other hosts (`speakers`) can answer for this member. The client tries them in order. If a process does not answer,
 * the client moves it to the end of the list.
 */
export function memberApi(speakers: readonly NodeApi[], member: string): NodeApi {
  let apis = speakers.flatMap((api) => api.on?.(member) ?? []);
  const ask = async <T>(
    signal: AbortSignal,
    call: (api: NodeApi) => Promise<T>,
    most = apis.length,
  ): Promise<T> => {
    let first: PgcmError | undefined;
    for (const api of apis.slice(0, most)) {
      try {
        return await call(api);
      } catch (error) {
        // If this supervise process did not answer, move it to the end of the list. After 'unavailable', retry the call
        // on the next process. After 'timed-out', do not retry: the caller has no time left.
        if (hasCode(error, 'unavailable', 'timed-out')) apis = [...apis.filter((one) => one !== api), api];
        if (signal.aborted || !hasCode(error, 'unavailable')) throw error;
        first ??= error;
      }
    }
    throw first ?? new PgcmError('unavailable', `no pgcm supervise handles requests for ${member}`);
  };
  return {
    get endpoint() {
      return apis[0]?.endpoint ?? '';
    },
    isShared: true,
    isUp: async (within, signal) => (await apis[0]?.isUp?.(within, signal)) === true,
    healthCheck: (timeout, signal) => ask(signal, (api) => api.healthCheck(timeout, signal)),
    inspect: (timeout, signal) => ask(signal, (api) => api.inspect(timeout, signal)),
    unloggedTables: (timeout, signal) => ask(signal, (api) => api.unloggedTables(timeout, signal)),
    recordSeen: (timeout, signal) => ask(signal, (api) => api.recordSeen(timeout, signal)),
    pause: (order, mandate, signal) => ask(signal, (api) => api.pause(order, mandate, signal)),
    resume: (target, timeout, mandate, signal) =>
      ask(signal, (api) => api.resume(target, timeout, mandate, signal)),
    // migrate() moves the primary. A supervise process may have started the move even though it did not answer. This
    // call is never retried on another process, because the caller must learn that the move may already be under way.
    migrate: (target, mandate, timeout, signal) =>
      ask(signal, (api) => api.migrate(target, mandate, timeout, signal), 1),
    unmigrate: (mandate, timeout, signal) => ask(signal, (api) => api.unmigrate(mandate, timeout, signal)),
    probe: (wait, timeout, signal) => ask(signal, (api) => api.probe(wait, timeout, signal)),
    checkpoint: (mandate, timeout, signal) => ask(signal, (api) => api.checkpoint(mandate, timeout, signal)),
    prepareTarget: (order, mandate, signal) =>
      ask(signal, (api) => api.prepareTarget(order, mandate, signal)),
    terminate: (order, mandate, timeout, signal) =>
      ask(signal, (api) => api.terminate(order, mandate, timeout, signal)),
    endSessions: (order, mandate, signal) => ask(signal, (api) => api.endSessions(order, mandate, signal)),
    rejoin: (order, mandate, signal) => ask(signal, (api) => api.rejoin(order, mandate, signal)),
    // The caller owns the connections in `speakers`, and closes them.
    close: () => undefined,
  };
}
