import type { ClusterSecrets } from '../certificates/cluster-secrets.js';
import type { System } from '../system.js';

export type GuardedServer = Pick<ClusterSecrets, 'postgres' | 'place'>;

/** A file or a part of the host, and what happens to it. */
export type HostChange = readonly [subject: string, ...details: readonly string[]];

export interface Registered {
  readonly unit: string;
  /** The folder with the server's configuration. */
  readonly folder: string;
}

/** How pgcm takes a server from the services of the platform's packages, and gives it back. */
export interface PackagedServer {
  /** Keeps them from starting, stopping or removing the server. It is safe to repeat this. It restarts nothing. */
  guard(system: System, server: GuardedServer): Promise<void>;
  /** What `guard` and `pgcm create` change for a server that is taken over. */
  changes(system: System, server: GuardedServer): Promise<readonly HostChange[]>;
  endGuard(system: System, server: GuardedServer): Promise<void>;
  /** Ends the guard, and sets up a unit that runs the stopped server from the next boot on. */
  register(system: System, secrets: ClusterSecrets): Promise<Registered>;
  /** Keeps an update of PgBouncer's package from restarting it, if the platform has a way. */
  guardBouncer?(system: System): Promise<void>;
}
