import type { PostgresInspection } from '../../domain/checks/inspection.js';
import {
  describeAccess,
  verdictOf,
  type AccessFailure,
  type ServerAccess,
} from '../../domain/checks/server-access.js';
import type { Postgres, PostgresState } from '../../domain/postgres.js';
import type { LocalRoles, LoginProbes } from '../../domain/replication/local-role.js';
import type { Server } from '../../domain/server.js';

export interface AccessEvidence {
  readonly server: Pick<Server, 'process' | 'writtenTimeline'>;
  readonly probes: Pick<LoginProbes, 'explain'>;
  readonly local: Pick<LocalRoles, 'catalogLocker'>;
  readonly observer: { readonly access: ServerAccess | undefined };
}

/**
 * A server that shuts pgcm out may still serve its clients. The result then answers the questions about its role from
 * its files and processes, so that status and the health checks do not take it for stopped.
 */
export function observedPostgres(
  postgres: Postgres,
  { server, probes, local, observer }: AccessEvidence,
): Postgres {
  /** @throws `error` unless the server is known to serve */
  const observe = async (
    error: unknown,
    signal: AbortSignal,
    failure: AccessFailure = probes.explain(error),
  ): Promise<PostgresInspection> => {
    if (signal.aborted || verdictOf(failure) !== 'serves') throw error;
    const { phase, role, system, streams } = await server.process(signal);
    if (phase !== 'ready') throw error;
    return {
      systemIdentifier: system,
      inRecovery: role === 'standby',
      timeline: await server.writtenTimeline(signal),
      receiving: streams,
      senders: [],
      transactions: [],
      withoutRole: describeAccess(failure),
      accessCause: failure.cause,
    };
  };
  const withLocker = async (failure: AccessFailure, signal: AbortSignal): Promise<AccessFailure> => {
    // If update_process_title is off, only a session can see a lock.
    const mayBeLock = failure.cause === 'lock' || failure.cause === 'silent';
    const detail = mayBeLock ? await local.catalogLocker(signal) : undefined;
    return detail === undefined ? failure : { cause: 'lock', detail };
  };
  return {
    state(signal) {
      const ask = (): Promise<PostgresState> =>
        postgres.state(signal).catch((error: unknown) => observe(error, signal));
      // After a login's timeout, the answer would be too old for a health check.
      const known = observer.access?.session;
      return known === undefined ? ask() : observe(undefined, signal, known).catch(ask);
    },
    probe: (signal) =>
      postgres.probe(signal).catch(async (error: unknown) => {
        const { inRecovery, timeline } = await observe(error, signal);
        return { inRecovery, timeline, takesWrites: !inRecovery };
      }),
    inspect: (signal) =>
      postgres
        .inspect(signal)
        .catch(async (error: unknown) =>
          observe(error, signal, await withLocker(probes.explain(error), signal)),
        ),
    replication: postgres.replication.bind(postgres),
    senders: postgres.senders.bind(postgres),
    checkpoint: postgres.checkpoint.bind(postgres),
    terminate: postgres.terminate.bind(postgres),
    endSessions: postgres.endSessions.bind(postgres),
    dataDirectory: postgres.dataDirectory.bind(postgres),
  };
}
