import type { Log } from '../domain/log.js';
import type { Host } from './host.js';
import type { ExternalEtcd } from './external-etcd.js';
import type { System } from './system.js';

export interface InitOptions {
  readonly host: Host;
  readonly system: System;
  readonly log: Log;
  readonly signal: AbortSignal;
  /** An existing etcd cluster to use. If it is undefined, pgcm sets up its own. */
  readonly externalEtcd: ExternalEtcd | undefined;
}
