import type { HostProcess } from '../cluster/other-manager.js';

/** What `pgcm move-in` and `pgcm move-back` need from the cluster manager that ran a cluster before pgcm. */

/** How the manager was started on this host. With this, pgcm can ask it even while it is stopped. */
export interface ManagerLaunch {
  readonly program: string;
  readonly configFile: string;
  readonly folder: string;
  /** Can contain passwords. */
  readonly environment: Readonly<Record<string, string>>;
}

export interface FormerMember {
  readonly name: string;
  /** The name or address at which clients reach it. */
  readonly host: string;
  /** As in `pgcm member set`. */
  readonly priority: number;
  readonly readers: boolean;
}

/** The cluster as the manager sees it, in pgcm's terms. */
export interface FormerCluster {
  readonly name: string;
  /** The system identifier of PostgreSQL. */
  readonly system: string;
  /** The name of the member on this host. */
  readonly self: string;
  readonly dataDirectory: string;
  /** The path of postgresql.conf. */
  readonly configFile: string;
  /** Undefined once the manager has not run on the primary for a while. */
  readonly leader: string | undefined;
  readonly isPaused: boolean;
  /** Only the members on which the manager runs. */
  readonly members: readonly FormerMember[];
  readonly syncStandbys: number;
  readonly isStrict: boolean;
  /** The settings that the manager gives only to a standby. pgcm's members have the same files in every role. */
  readonly standbySettings: Readonly<Record<string, string>>;
  /** Why the cluster cannot move, each with what to do. */
  readonly obstacles: readonly string[];
  /** What becomes of the manager's settings. */
  readonly translations: readonly string[];
  /** What has no equivalent. */
  readonly losses: readonly string[];
}

/** This host. */
export interface ManagerHost {
  run(
    program: string,
    args: readonly string[],
    options: { readonly as: string; readonly input: string; readonly what: string },
  ): Promise<string>;
  read(path: string): Promise<string | undefined>;
}

export interface FormerManager {
  readonly name: string;
  /** The names of its programs. */
  readonly programs: readonly string[];
  /** The page of the manual about the move. */
  readonly page: string;
  /** What the administrator must know before the way back. */
  readonly overwrites: string;
  /** An SQL condition that holds while the manager is connected to this server. */
  readonly isConnected: string;
  /** @throws PgcmError `refused` if pgcm could not stop and start it in this form */
  launchOf(process: HostProcess): ManagerLaunch;
  look(host: ManagerHost, launch: ManagerLaunch): Promise<FormerCluster>;
  /** A paused manager starts, stops and promotes no server on any host. The pause outlasts a reboot. */
  setPaused(host: ManagerHost, launch: ManagerLaunch, isPaused: boolean): Promise<void>;
  /** Whether the process on this host knows of the pause, so that it leaves PostgreSQL running when it ends. */
  hasSeenPause(host: ManagerHost, dataDirectory: string): Promise<boolean>;
  /** Deletes its record of the standbys that have every commit, which is untrue after a time without it. */
  forgetStandbys(host: ManagerHost, launch: ManagerLaunch): Promise<void>;
  /** postgresql.conf without what is true only under this manager. */
  withoutOwnLines(text: string): string;
}
