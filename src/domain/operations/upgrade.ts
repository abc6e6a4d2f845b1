import type { Entitlement } from '../replication/entitlement.js';
import type { Operation, OperationOf } from './operation.js';
import type { Milliseconds } from '../time.js';
import type { SwitchoverOverrides } from './requests.js';

/** The phases in which clients must wait. */
const HOLDING: readonly OperationOf<'upgrade'>['phase'][] = ['pause', 'convert', 'start', 'warm', 'undo'];
const HOLDING_RESTART: readonly OperationOf<'restart'>['phase'][] = ['pause', 'in-place', 'rejoin'];

export const holdsClients = (operation: Operation | undefined): boolean =>
  operation?.outcome === undefined &&
  ((operation?.kind === 'upgrade' && HOLDING.includes(operation.phase)) ||
    (operation?.kind === 'restart' && HOLDING_RESTART.includes(operation.phase)));

/** Whether the upgraded primary is about to accept its first commits. They all wait for a standby. */
export const isStartingAnew = (operation: Operation | undefined): boolean =>
  holdsClients(operation) && (operation?.phase === 'start' || operation?.phase === 'warm');

/** If pgcm cannot keep the limit, clients wait this much longer before they get errors. */
export const PAUSE_GRACE: Milliseconds = 30_000;

/** The limit for the pause of a restart in place. A standby takes over if the primary shows no progress for this long. */
export const RESTART_PAUSE: Milliseconds = 30_000;

/** The pause, as the member that runs the operation knows it. */
export type PauseState =
  | { readonly kind: 'none' | 'starting' }
  | { readonly kind: 'paused'; readonly elapsed: Milliseconds }
  | {
      readonly kind: 'ended';
      /** Why a switchover would be refused, or why the pause has failed. */
      readonly problems: readonly string[];
      readonly notices: readonly string[];
      readonly elapsed: Milliseconds;
    };

export interface OperationPause {
  /** The id of the operation. */
  readonly id: string;
  /** The longest pause that the administrator accepts. */
  readonly limit: Milliseconds;
  readonly switchoverOptions: SwitchoverOverrides;
}

export interface Pauser {
  /** Begins the pause, or with `isTrial` only checks that it would work. */
  start(pause: OperationPause, isTrial: boolean, onChange: () => void): void;
  stateOf(id: string, isTrial: boolean): PauseState;
}

/** The record of a cluster whose data gets another system identifier. */
export function withSystem(
  record: Entitlement,
  next: Pick<Entitlement, 'system' | 'primary' | 'timeline' | 'highest' | 'entitled'>,
): Entitlement {
  const formerSystems = [...(record.formerSystems ?? []), record.system];
  return { ...next, counter: record.counter + 1, claim: undefined, formerSystems };
}

/** A piece of a file that the primary has made for the standbys. */
export interface BundlePart {
  readonly upgrade: string;
  readonly name: 'stopped.json' | 'linked.json' | 'files.tar.gz';
  readonly offset: number;
}
