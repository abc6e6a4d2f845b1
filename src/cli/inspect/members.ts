import type { Config } from '../../config/options.js';
import { PgcmError } from '../../domain/errors.js';

/** @throws PgcmError `usage` */
export function requireNative(command: string, config: Pick<Config, 'cluster-manager'>): void {
  const manager = config['cluster-manager'];
  if (manager === 'native') return;
  throw new PgcmError(
    'usage',
    `pgcm ${command} needs a native cluster, but cluster-manager is "${manager}" on this host`,
  );
}
