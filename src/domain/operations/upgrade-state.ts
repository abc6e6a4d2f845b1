import type { Milliseconds } from '../time.js';

/** What `pgcm upgrade` asks for, and what it has found out so far. Versions are major versions of PostgreSQL. */
export interface UpgradePlan {
  readonly version: number;
  /** The longest pause that the administrator accepts. */
  readonly limit: Milliseconds;
  readonly predicted: Milliseconds;
}

/** A member's answer to an order of an upgrade. */
export interface UpgradeFindings {
  /** The version of the member's data. */
  readonly version?: number | undefined;
  /** Obstacles, or the extensions to update. */
  readonly lines?: readonly string[] | undefined;
  /** Whether the programs of the new version work on this member. */
  readonly canRehearse?: boolean | undefined;
  /** How many the member has. A release that cannot upgrade them does not say. */
  readonly tablespaces?: number | undefined;
  /** The postgresql.conf that the upgrade moves into the data directory. */
  readonly moves?: string | undefined;
  readonly predicted?: Milliseconds | undefined;
  /** The system identifier and the checkpoint of the upgraded data. */
  readonly system?: string | undefined;
  readonly checkpoint?: string | undefined;
  /** The timeline and the position of the old version's final checkpoint. */
  readonly finalTimeline?: number | undefined;
  readonly finalCheckpoint?: string | undefined;
}

/** The last upgrade, from its commit until `pgcm upgrade --finish`. */
export interface Upgraded {
  /** The id of the operation. */
  readonly id: string;
  readonly at: string;
  readonly from: number;
  readonly to: number;
  /** The system identifier of the new version. */
  readonly system: string;
  readonly former: {
    readonly system: string;
    readonly timeline: number;
    readonly highest: number;
    readonly checkpoint: string;
  };
  /** The member that stays stopped with the old version, or ''. */
  readonly reserve: string;
  /** True once the cluster has gone back to the reserve. */
  readonly isBack: boolean;
}
