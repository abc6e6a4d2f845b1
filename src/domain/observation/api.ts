import type { Limit } from '../time.js';
import type { ClientBackend, ClientsOrder, ClientsPart, ProxyClients } from './clients.js';
import type { LogExcerpt, LogSpan } from './logs.js';

export interface MemberBackends {
  readonly backends: readonly ClientBackend[];
  /** Empty if PostgreSQL has answered. */
  readonly error: string;
}

/** The calls behind `pgcm clients` and `pgcm logs`. Only a member of a native cluster has them. */
export interface ObservationService {
  listBackends(signal: AbortSignal): Promise<MemberBackends>;
  /** Asks all registered proxies for their clients. */
  collectClients(order: ClientsOrder, signal: AbortSignal): Promise<readonly ProxyClients[]>;
  /** @param caller the name in the caller's certificate */
  deliverClients(part: ClientsPart, caller: string): Promise<void>;
  readLogs(span: LogSpan, signal: AbortSignal): Promise<LogExcerpt>;
}

export interface ObservationApi {
  listBackends(timeout: Limit, signal: AbortSignal): Promise<MemberBackends>;
  collectClients(order: ClientsOrder, timeout: Limit, signal: AbortSignal): Promise<readonly ProxyClients[]>;
  deliverClients(part: ClientsPart, timeout: Limit, signal: AbortSignal): Promise<void>;
  readLogs(span: LogSpan, timeout: Limit, signal: AbortSignal): Promise<LogExcerpt>;
}
