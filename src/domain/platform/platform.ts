export type PlatformName = 'debian' | 'rhel';

/**
 * What differs between the families of Linux on which pgcm runs. scripts/test/platform-names.mjs keeps their paths,
 * tools and advice out of all other code. `PackagedServer` has the differences that take several steps.
 */
export interface Platform {
  readonly name: PlatformName;
  /** The directory of a major version of PostgreSQL, with `bin` and `lib` in it. */
  readonly postgresRoot: (version: string) => string;
  /** Whether that directory also has `share`. */
  readonly hasShareBesideBin: boolean;
  /** The home of the user postgres. */
  readonly postgresHome: string;
  /** The service with which the platform itself runs a server, for messages. */
  readonly postgresService: string;
  /** Whether a unit is one of those. */
  readonly isPostgresUnit: (unit: string) => boolean;
  readonly pgbouncer: string;
  /** Lines for a drop-in, so that pgbouncer.service runs as pgcm needs it. */
  readonly pgbouncerUnitSettings: string;
  /** The file with the CAs that the host trusts. */
  readonly caBundle: string;
  /** A self-signed certificate that the platform gives to every server. */
  readonly placeholderCertificate?: string;
  /** Matches the name that a file has while the package manager writes it. */
  readonly unpacking: RegExp;
  /** Prints the versions of pgcm's package, and of those that it uses. */
  readonly listPackages: readonly [program: string, ...args: string[]];
  readonly packages: {
    /** Without a version, the one that a new cluster should get. */
    readonly postgres: (version?: string) => string;
    readonly etcd: string;
  };
  readonly commands: {
    readonly install: (...packages: readonly string[]) => string;
    readonly removePgcm: string;
    /** Installs the latest minor release of a major version. */
    readonly updatePostgres: (version: string) => string;
    readonly replacePgbouncer: string;
    readonly startPostgres: (version: string) => string;
    readonly upgradeOldServer: (version: string) => string;
    readonly listServers: string;
    readonly addLocale: string;
    readonly showFirewall: string;
  };
  /** Whole sentences, without the last full stop. */
  readonly advice: {
    readonly installPgcm: string;
    readonly trustCa: string;
    /** Follows the command that installs a certain major version. */
    readonly ifPostgresIsMissing: string;
    /** For each program, how to get a later version than the distribution has. */
    readonly update: Readonly<Record<'postgres' | 'pgbouncer' | 'etcd' | 'pgbackrest', string>>;
  };
}
