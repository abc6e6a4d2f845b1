/** How `pgcm init --existing` recognises that other software decides about a server. Two managers can make two primaries. */

export interface HostProcess {
  readonly pid: number;
  /** The words of the command line. */
  readonly words: readonly string[];
  readonly environment: ReadonlyMap<string, string>;
  readonly folder: string;
  /** Whether this process has started the server. */
  readonly isParent: boolean;
}

/** A running server, and its host. Nothing here changes them. */
export interface ServerSite {
  readonly dataDirectory: string;
  /** The systemd unit of the server, if Debian's tools know it. */
  readonly unit: string | undefined;
  /** The files from which PostgreSQL has its settings. */
  readonly settingFiles: readonly string[];
  /** The processes that run one of these programs, also through an interpreter. */
  processes(...programs: readonly string[]): readonly HostProcess[];
  /** Whether this path leads to the data directory. */
  isData(path: string): Promise<boolean>;
  /** Undefined if there is no such file. */
  read(path: string): Promise<string | undefined>;
  /** The paths of the entries of a folder. */
  list(folder: string): Promise<readonly string[]>;
  /** The output of a program. Undefined if it is missing, or fails. */
  run(program: string, args: readonly string[]): Promise<string | undefined>;
  /** The databases that have this table. */
  databasesWith(table: `${string}.${string}`): Promise<readonly string[]>;
}

export interface Sign {
  readonly seen: string;
  /** What removes this sign. */
  readonly remedy: string;
}

export interface OtherManager {
  readonly name: string;
  /** How to retire this manager on all its hosts, so that PostgreSQL keeps running if that is possible. */
  readonly retire: string;
  /** What a paused or stopped manager needs to come back is a sign, too. */
  signs(site: ServerSite): Promise<readonly Sign[]>;
}
