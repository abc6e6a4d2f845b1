/** Why PgBouncer's list of users lacks a role. `other`: it has no SCRAM password, or pgcm.clients() leaves it out. */
export const refusalCauses = [
  'nologin',
  'superuser',
  'replication',
  'expired',
  'privileged',
  'not-listed',
  'other',
] as const;

export interface RefusedRole {
  readonly name: string;
  readonly cause: (typeof refusalCauses)[number] | 'unknown';
  /** The role that makes it privileged, which may be itself. Otherwise empty. */
  readonly through: string;
}

export interface RoleRefusals {
  readonly roles: readonly RefusedRole[];
  /** The host's list, as `pgcm roles` takes it. */
  readonly serves: readonly string[];
}

/** The roles that clients have used on a host, and that its endpoints now refuse. */
export interface HostRefusals extends RoleRefusals {
  /** `isRecent`: within the last hour, it was served or had a client. */
  readonly roles: readonly (RefusedRole & { readonly isRecent: boolean })[];
}

export const MOST_REFUSED = 50;

/** Whether PostgreSQL itself would admit the role, and nobody has asked for the refusal. */
export const isSideEffect = ({ cause }: RefusedRole): boolean =>
  cause === 'superuser' || cause === 'replication' || cause === 'privileged';
