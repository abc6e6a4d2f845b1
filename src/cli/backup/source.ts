import { createHash } from 'node:crypto';
import type { ConfigOf } from '../../config/options.js';
import { storageFlags } from '../../config/options/operation.js';
import { PgcmError } from '../../domain/errors.js';
import { readKit, type Kit } from './kit.js';
import { plainLocation, requireLines, storageAt, type StorageConfig } from './storage.js';

export type SourceConfig = StorageConfig & Pick<ConfigOf<'restore'>, 'from-backup' | 'repository'>;

/** @throws PgcmError `usage` for a flag that would be ignored, so that the command would use another place than meant */
export function requireWholeSource(config: SourceConfig, flags: ReadonlySet<string> | undefined): void {
  if (config.repository !== '' && config['from-backup'] === '')
    throw new PgcmError('usage', '--repository needs --from-backup KIT');
  const lone = ['clone', 'follow'].find((name) => flags?.has(name));
  if (lone !== undefined && config['from-backup'] === '')
    throw new PgcmError('usage', `--${lone} needs --from-backup KIT`);
  const stray = storageFlags.find((name) => flags?.has(name));
  if (config.repository === '' && stray !== undefined)
    throw new PgcmError('usage', `--${stray} needs --from-backup KIT and --repository LOCATION`);
}

/**
 * The kit of --from-backup. With --repository, only the passphrase remains of its repository. Its address and keys are
 * gone, so nothing can write to the original.
 */
export async function sourceKit(config: SourceConfig): Promise<Kit> {
  const kit = await readKit(config['from-backup']);
  if (config.repository === '') return kit;
  const location = plainLocation(config.repository);
  const { options, authority } = await storageAt(location, config);
  requireLines(options);
  // A repeated command gets the same id, and so may use the data of an interrupted one. Application hosts can read it.
  const place = Object.entries(options).filter(([name]) => !name.includes('-key'));
  const id = createHash('sha256')
    .update(JSON.stringify([kit.repository.id, place]))
    .digest('hex')
    .slice(0, 8);
  const cipher = Object.entries(kit.repository.options).filter(([name]) => name.startsWith('cipher-'));
  const tuning = Object.entries(kit.policy.toolOptions ?? {}).filter(
    ([name]) => location === kit.policy.location || !/^repo1-(s3|storage)-/.test(name),
  );
  const toolOptions = tuning.length === 0 ? undefined : Object.fromEntries(tuning);
  return {
    ...kit,
    repository: { id, options: { ...options, ...Object.fromEntries(cipher) }, authority },
    policy: { ...kit.policy, repository: id, location, toolOptions },
  };
}
