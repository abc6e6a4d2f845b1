import type { Milliseconds } from '../time.js';
import type { Spec } from './spec.js';
import type { UpgradePlan } from './upgrade-state.js';

/** What a command can ask for. No field is optional, so a command cannot forget or misspell one. */

export interface CommonRequest {
  readonly id: string;
  /** The request in words, such as `restart pg02`. */
  readonly summary: string;
  /** USER@HOST. */
  readonly by: string;
  readonly requestedAt: string;
  /** The operation does not begin before this time. */
  readonly at: string | undefined;
  /** The members that the command has named. */
  readonly members: readonly string[];
  readonly isDryRun: boolean;
  readonly isForced: boolean;
}

/** The options of `pgcm failover` that an operation can pass on to its switchover. */
export const switchoverOptionNames = [
  'health-check-timeout',
  'lock-timeout',
  'quiet-timeout',
  'pause-timeout',
  'pause-expiry',
  'allow-endless-pause',
  'promote-timeout',
  'checkpoint-timeout',
  'no-checkpoint',
  'catch-up-timeout',
  'handover-timeout',
  'rejoin-timeout',
  'no-rejoin',
  'force',
  'accept-loss',
  'terminate-blockers',
  'max-lag',
  'resume-timeout',
  'pacemaker-timeout',
] as const;

/** Each value is written as on a command line. */
export type SwitchoverOverrides = { readonly [Name in (typeof switchoverOptionNames)[number]]?: string };

interface WithSwitchover {
  readonly switchoverOptions: SwitchoverOverrides;
}

/** The settings for which a change may restart members. Build a list with `withRestartFor`. */
export type RestartConsent = 'none' | 'any' | readonly string[];

/** A change of the spec. It stays with the operation if that goes on as a restart. */
export interface SpecChange extends WithSwitchover {
  /** The spec that the command wants. Undefined if the stored spec stays. */
  readonly proposal: Spec | undefined;
  readonly restartsFor: RestartConsent;
}

export const importActions = ['check', 'copy', 'switch', 'back', 'finish', 'detach', 'cancel'] as const;

export type ImportAction = (typeof importActions)[number];

/** What each kind of operation needs beside the `CommonRequest`. */
export interface KindRequests {
  'backup-setup': SpecChange;
  configure: SpecChange;
  import: WithSwitchover & {
    readonly action: ImportAction;
    /** For `check` and `copy`: the id of the record that holds the login for the source. */
    readonly target: string | undefined;
    readonly isOneWay: boolean;
    readonly acceptsNewTypes: boolean;
    readonly acceptsDifferences: boolean;
    readonly acceptsFunctions: boolean;
    /** Whether a check stores its remedies as a script. */
    readonly wantsScript: boolean;
    readonly maxPause: Milliseconds;
  };
  maintain: WithSwitchover & { readonly action: 'on' | 'off' };
  rebuild: { readonly usesBackup: boolean; readonly discardsData: boolean };
  reload: object;
  restart: SpecChange & {
    /** Whether members that need no restart are left alone. */
    readonly isOnlyPending: boolean;
    /** Whether etcd, PgBouncer and pgcm are restarted too, where they run old code. */
    readonly includesServices: boolean;
  };
  restore: {
    /** A `refresh` names the member that has the keys of the clone's source. */
    readonly action: 'restore' | 'undo' | 'discard' | 'refresh';
    /** The recovery target, or `undo:` and the id of the restore to undo. */
    readonly target: string | undefined;
  };
  switchover: WithSwitchover;
  upgrade: WithSwitchover & {
    readonly action: 'upgrade' | 'finish' | 'back';
    /** Only for the action `upgrade`. */
    readonly upgrade: UpgradePlan | undefined;
  };
}

export type OperationKind = keyof KindRequests;

export type Request = {
  [K in OperationKind]: CommonRequest & { readonly kind: K } & KindRequests[K];
}[OperationKind];

/** PostgreSQL ignores the case of a setting's name, and the stored list allows only these characters. */
const normalised = (setting: string): string =>
  setting
    .toLowerCase()
    .replace(/[^\w.]/g, '_')
    .slice(0, 100);

/** Extends a consent to these settings, unless the administrator has given none. */
export function withRestartFor(consent: RestartConsent, settings: readonly string[]): RestartConsent {
  return typeof consent === 'string' ? consent : [...new Set([...consent, ...settings.map(normalised)])];
}

export function allowsRestart(consent: RestartConsent, setting: string): boolean {
  return typeof consent === 'string' ? consent === 'any' : consent.includes(normalised(setting));
}
