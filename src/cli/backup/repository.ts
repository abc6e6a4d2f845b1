import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { ConfigOf } from '../../config/options.js';
import type { Repository } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';
import { requireLines, storageAt } from './storage.js';

type Config = ConfigOf<'backup'>;

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

const read = (path: string): Promise<string> => readUserText(path, { limit: SMALL_FILE });

/**
 * The repository that `pgcm backup setup LOCATION` describes. Secrets come from files and variables, never from flags.
 * @param before the repository at the same location. Its passphrase stays, unless the command names another.
 * @throws PgcmError `usage`
 */
export async function repositoryOf(
  location: string,
  config: Config,
  before: Repository | undefined,
): Promise<Repository> {
  const { options: place, authority } = await storageAt(location, config);
  const file = config['passphrase-file'];
  const given = file === '' ? undefined : (await read(file)).trim();
  if (given === '') throw wrong(`${file} is empty`);
  const passphrase =
    given ?? before?.options['cipher-pass'] ?? (config.encrypt ? randomBytes(32).toString('hex') : undefined);
  const options = {
    ...place,
    ...(passphrase !== undefined && { 'cipher-type': 'aes-256-cbc', 'cipher-pass': passphrase }),
  };
  requireLines(options);
  if (before?.authority === authority && isDeepStrictEqual(before.options, options)) return before;
  return { id: randomBytes(4).toString('hex'), options, authority };
}
