import type { DatabaseUse } from '../domain/routing/pool-waits.js';
import type { BackupPicture } from '../domain/backup/backup-standing.js';
import type { VerdictLevel } from '../domain/checks/verdict.js';
import type { Milliseconds } from '../domain/time.js';

/*
 * What `pgcm supervise` sends to the browser. This is no public format: the page reloads itself after an upgrade.
 * Points in time are milliseconds since 1970. Every list has a limit, so the size does not grow with the cluster.
 */

/** The page shows each level with a symbol of its own, and not only with a colour. */
export type Level = VerdictLevel;

export interface PageAnswer {
  /** The build of pgcm that has answered. */
  readonly build: string;
  /** The time since `view` was made. */
  readonly age: Milliseconds;
  /** Missing until the first checks have ended. */
  readonly view?: PageView;
}

export interface PageView {
  /** The host that serves the page. */
  readonly host: string;
  readonly now: number;
  /** The time since the last checks of `pgcm status` ended. */
  readonly checkAge: Milliseconds;
  readonly verdict: VerdictView;
  /** Writes, Data and Failover, in this order. */
  readonly answers: readonly (VerdictView & { readonly label: string })[];
  readonly primarySince: number | undefined;
  readonly members: readonly MemberView[];
  /** False without an entitlement record. Then only the cluster manager knows who may be promoted. */
  readonly knowsEntitled: boolean;
  /** Undefined while etcd does not return the proxies. */
  readonly proxies: ProxiesView | undefined;
  readonly waits: readonly WaitSample[];
  /** The running switchover, or else the last one. */
  readonly switchover: SwitchoverView | undefined;
  readonly operations: readonly OperationView[];
  /** Undefined unless pgcm makes backups. */
  readonly backups: BackupPicture | undefined;
  /** The worst comes first. */
  readonly causes: Some<CauseView>;
  readonly notes: Some<CauseView>;
  /** The newest comes first. */
  readonly events: readonly EventView[];
}

export interface VerdictView {
  readonly level: Level;
  readonly text: string;
}

export interface CauseView {
  /** Undefined for a note. */
  readonly level: Level | undefined;
  readonly kind: string;
  readonly text: string;
  readonly wayOut: string;
  readonly consequences: readonly string[];
}

/** The beginning of a list. */
export interface Some<T> {
  readonly items: readonly T[];
  readonly total: number;
}

export interface MemberView {
  readonly name: string;
  readonly address: string;
  readonly zone: string;
  readonly role: 'primary' | 'standby' | 'stopped' | 'offline' | 'unknown';
  readonly level: Level;
  /** How this member gets WAL from the primary. */
  readonly link: 'sync' | 'async' | 'none' | 'unknown';
  readonly lag: string | undefined;
  readonly timeline: number | undefined;
  readonly mayBePromoted: boolean;
  readonly maintenance: boolean;
  /** What pgcm does about a member that is not well. */
  readonly doing: string;
}

/** The worst state comes first. */
export const proxyStates = ['errors', 'held', 'gone', 'failing', 'paused', 'behind', 'serving'] as const;

export type ProxyStateName = (typeof proxyStates)[number];

export interface ProxyView {
  readonly id: string;
  readonly state: ProxyStateName;
  /** The member to which the clients go. */
  readonly target: string;
  readonly waiting: number;
  readonly detail: string;
}

/** `items` has the proxies that need attention most. */
export interface ProxiesView extends Some<ProxyView> {
  readonly counts: Readonly<Record<ProxyStateName, number>>;
  readonly waiting: number;
  /** The sums of all hosts. Absent without clients. */
  readonly databases?: readonly DatabaseUse[];
}

/** The values hold until the next sample. */
export interface WaitSample {
  readonly at: number;
  readonly clients: number;
  /** The proxies that make clients wait. */
  readonly proxies: number;
}

export interface StepView {
  readonly name: string;
  readonly ms: Milliseconds;
  readonly error: string;
}

export interface SwitchoverView {
  readonly level: Level;
  /** `running`, or the outcome. */
  readonly state: string;
  readonly from: string;
  readonly to: string;
  readonly startedAt: number;
  readonly steps: readonly StepView[];
  readonly summary: string;
  readonly message: string;
}

export interface OperationView {
  readonly id: string;
  readonly summary: string;
  readonly by: string;
  /** Set until the operation begins. */
  readonly dueAt: number | undefined;
  readonly steps: readonly string[];
  readonly waitsFor: string;
}

export interface EventView {
  readonly at: number;
  readonly level: Level;
  readonly title: string;
  readonly text: string;
}
