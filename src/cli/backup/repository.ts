import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Repository } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';
import type { CommandContext } from '../context.js';
import { requireLines, storageAt } from './storage.js';

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

const read = (path: string): Promise<string> => readUserText(path, { limit: SMALL_FILE });

export const passphraseOf = (repository: Repository | undefined): string | undefined =>
  repository?.options['cipher-pass'];

export interface EarlierSetups {
  /** The repository in use, if it is at the same location. It stays as it is, encrypted or not, unless a flag says otherwise. */
  readonly same?: Repository | undefined;
  /** That of a setup which has failed after it had prepared this location. */
  readonly attempted?: Repository | undefined;
  /** Whether the repository in use is encrypted, or may be. */
  readonly wasEncrypted?: boolean;
}

/**
 * The repository that `pgcm backup setup LOCATION` describes. Secrets come from files and variables, never from flags.
 * @throws PgcmError `usage`
 */
export async function repositoryOf(
  location: string,
  { config, flags }: Pick<CommandContext<'backup'>, 'config' | 'flags'>,
  { same: before, attempted, wasEncrypted = false }: EarlierSetups = {},
): Promise<Repository> {
  const { options: place, authority } = await storageAt(location, config);
  const file = config['passphrase-file'];
  const given = file === '' ? undefined : (await read(file)).trim();
  if (given === '') throw wrong(`${file} is empty`);
  const isAsked = flags?.has('encrypt') === true;
  if (given !== undefined && isAsked && !config.encrypt)
    throw wrong('give either --encrypt=false or --passphrase-file, not both');
  // An option in a file or a variable must not end the encryption.
  const encrypts = isAsked ? config.encrypt : wasEncrypted || (before === undefined && config.encrypt);
  const known = passphraseOf(before) ?? passphraseOf(attempted);
  const passphrase = given ?? (encrypts ? (known ?? randomBytes(32).toString('hex')) : undefined);
  const options = {
    ...place,
    ...(passphrase !== undefined && { 'cipher-type': 'aes-256-cbc', 'cipher-pass': passphrase }),
  };
  requireLines(options);
  if (before?.authority === authority && isDeepStrictEqual(before.options, options)) return before;
  return { id: randomBytes(4).toString('hex'), options, authority };
}
