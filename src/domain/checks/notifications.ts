import { asNotice, type Finding } from './finding.js';
import { ofWork } from '../problems/findings/operations.js';
import { foreign } from '../problems/problem.js';

/** The secret part of `pgcm notify setup`. */
export interface Receivers {
  readonly webhook: string;
  /** Empty if there is none. */
  readonly heartbeat: string;
}

/** A problem that the receiver has heard of, and whose end it has not. */
export interface OpenProblem {
  readonly kind: string;
  readonly subject: string;
}

/** What the hosts share, so that one can go on where another has stopped. An empty text means none. */
export interface NotifyState {
  /** Changes with the receivers. */
  readonly id: string;
  readonly sender: string;
  readonly open: readonly OpenProblem[];
  /** The id of the last failover that needs no message. */
  readonly failover: string;
  /** The same for the entries of the history about a loss. */
  readonly loss?: string | undefined;
  readonly failure: string;
  readonly heartbeatFailure: string;
}

export interface NotifyReading extends NotifyState {
  /** The hosts that are ready to send, sorted. */
  readonly senders: readonly string[];
}

export const firstNotifyState = (id: string, failover = ''): NotifyState => ({
  ...{ id, failover, sender: '', open: [], failure: '', heartbeatFailure: '' },
});

export interface NotifyStore {
  /** Undefined while notifications are off. */
  read(signal: AbortSignal): Promise<NotifyReading | undefined>;
  receivers(signal: AbortSignal): Promise<Receivers>;
  /** Does nothing if the state has another id by now. */
  change(id: string, change: (state: NotifyState) => NotifyState, signal: AbortSignal): Promise<void>;
}

export function notifyFindings(state: NotifyReading | undefined, isUndecided = false): readonly Finding[] {
  if (state === undefined) return isUndecided ? [ofWork('notify-off-since-restore', [])] : [];
  const { failure, heartbeatFailure, senders } = state;
  return [
    failure !== '' && ofWork('webhook-fails', [], { error: foreign(failure) }),
    heartbeatFailure !== '' && asNotice(ofWork('heartbeat-fails', [], { error: foreign(heartbeatFailure) })),
    senders.length === 0 && asNotice(ofWork('notify-without-sender', [])),
  ].filter((one) => one !== false);
}
