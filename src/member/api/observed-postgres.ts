import type { PostgresInspection } from '../../domain/checks/inspection.js';
import {
  isUnexplainedWait,
  verdictOf,
  type AccessFailure,
  type ServerAccess,
} from '../../domain/checks/server-access.js';
import type { Postgres, PostgresState } from '../../domain/postgres.js';
import type { LocalRoles, LoginProbes } from '../../domain/replication/local-role.js';
import type { Server } from '../../domain/server.js';
import { describeAccess } from '../../domain/problems/members/access.js';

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
  /** @throws `error` unless the server is up */
  const fromFiles = async (
    error: unknown,
    failure: AccessFailure,
    signal: AbortSignal,
  ): Promise<PostgresInspection> => {
    if (signal.aborted) throw error;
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
  /** @throws `error` unless the server is known to serve */
  const observe = async (
    error: unknown,
    signal: AbortSignal,
    known?: AccessFailure,
  ): Promise<PostgresInspection> => {
    const failure = known ?? (await probes.explain(error, signal));
    if (verdictOf(failure) !== 'serves') throw error;
    return fromFiles(error, failure, signal);
  };
  /** Unlike a health check, an inspection also describes a server that may not serve: `failover --force` needs that. */
  const inspect = async (error: unknown, signal: AbortSignal): Promise<PostgresInspection> => {
    const found = await withLocker(await probes.explain(error, signal), signal);
    const { access } = observer;
    if (verdictOf(found) === 'serves' || (found.cause === 'closed' && access !== undefined))
      return fromFiles(error, found, signal);
    // The files may be on a disk that hangs. The regular login has watched for long enough to rule that out.
    const known = isUnexplainedWait(found) ? access?.login : undefined;
    if (known === undefined || verdictOf(known) === 'hangs') throw error;
    return fromFiles(error, await withLocker(known, signal), signal);
  };
  const withLocker = async (failure: AccessFailure, signal: AbortSignal): Promise<AccessFailure> => {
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
    inspect: (signal) => postgres.inspect(signal).catch((error: unknown) => inspect(error, signal)),
    replication: postgres.replication.bind(postgres),
    senders: postgres.senders.bind(postgres),
    checkpoint: postgres.checkpoint.bind(postgres),
    terminate: postgres.terminate.bind(postgres),
    endSessions: postgres.endSessions.bind(postgres),
    dataDirectory: postgres.dataDirectory.bind(postgres),
  };
}
