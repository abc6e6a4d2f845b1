import type { Log } from '../../domain/log.js';
import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import type { Host } from '../host.js';
import type { ExternalEtcd } from '../programs/external-etcd.js';
import type { System } from '../system.js';

export interface InitOptions {
  readonly host: Host;
  readonly system: System;
  readonly log: Log;
  readonly signal: AbortSignal;
  /** An existing etcd cluster to use. If it is undefined, pgcm sets up its own. */
  readonly externalEtcd: ExternalEtcd | undefined;
  /** Present with --listen. `apply` needs a running PgBouncer. */
  readonly listen?: { readonly addresses: readonly string[]; apply(): Promise<unknown> } | undefined;
  /** The major version that the administrator has chosen. */
  readonly postgresVersion?: string | undefined;
  readonly chosen?: ChosenPlace;
  /** Shows a warning at once, while the administrator can still interrupt the command. */
  readonly warn?: (text: string) => void;
  /** Present if the data comes from a backup. */
  readonly backup?: FromBackup | undefined;
}

/** The options postgres-data-dir and postgres-port, as far as the administrator has set them. */
export interface ChosenPlace {
  readonly dataDirectory?: string | undefined;
  readonly port?: number | undefined;
  /** Whether config.toml names the data directory, and no flag does. */
  readonly isFromFile?: boolean;
}

export interface FromBackup {
  /** The text of the recovery kit. */
  readonly kit: string;
  /** Those of the old cluster, so that the passwords of its clients stay valid. */
  readonly secrets: ClusterSecrets | undefined;
  readonly isClone: boolean;
  /** Whether --to may leave out archived commits. */
  readonly endsEarly: boolean;
  /** More flags for `pgcm create`. */
  readonly flags: readonly string[];
}
