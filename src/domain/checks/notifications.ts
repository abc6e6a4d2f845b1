import { finding, notice, type Finding } from './finding.js';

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

const OFF_SINCE_RESTORE = notice(
  'notify-off',
  '',
  'notifications are off, because this cluster was restored from backups',
  'run: pgcm notify setup URL. To do without them, run: pgcm notify off',
);

export function notifyFindings(state: NotifyReading | undefined, isUndecided = false): readonly Finding[] {
  if (state === undefined) return isUndecided ? [OFF_SINCE_RESTORE] : [];
  const { failure, heartbeatFailure, senders } = state;
  const [kind, test] = ['notify-failing', 'check the receiver, and run there: pgcm notify test'] as const;
  return [
    failure !== '' && finding(kind, '', `notifications do not arrive: ${failure}`, test),
    heartbeatFailure !== '' && notice(kind, '', `the heartbeat does not arrive: ${heartbeatFailure}`, test),
    senders.length === 0 &&
      notice(
        kind,
        '',
        'no host sends notifications yet',
        'that is normal for some seconds after the setup; if it lasts, update pgcm, and see the log of pgcm supervise',
      ),
  ].filter((one) => one !== false);
}
