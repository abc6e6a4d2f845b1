import type { Log } from '../../domain/log.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { System } from '../../setup/system.js';

/** What all jobs of `pgcm upkeep` need. */
export interface ThisHost {
  readonly name: string;
  /** Empty on an application host. */
  readonly address: string;
  readonly kind: 'database' | 'witness' | 'app';
  readonly system: System;
  readonly etcd: Etcd;
  readonly masterKey: string;
  readonly isExternalEtcd: boolean;
  readonly log: Log;
  readonly say: (text: string) => void;
  readonly signal: AbortSignal;
}
