import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { ConfigOf } from '../../config/options.js';
import { quote } from '../../domain/address.js';
import type { Repository } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';
import { s3Keys } from './s3-keys.js';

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
  const place = location.startsWith('s3://')
    ? await bucketOptions(location, config)
    : folderOptions(location);
  const file = config['passphrase-file'];
  const given = file === '' ? undefined : (await read(file)).trim();
  if (given === '') throw wrong(`${file} is empty`);
  const passphrase =
    given ?? before?.options['cipher-pass'] ?? (config.encrypt ? randomBytes(32).toString('hex') : undefined);
  const options = {
    ...place,
    ...(passphrase !== undefined && { 'cipher-type': 'aes-256-cbc', 'cipher-pass': passphrase }),
  };
  const broken = Object.entries(options).find(
    ([, value]) => /[\0\n\r]/.test(value) || value !== value.trim(),
  );
  if (broken !== undefined)
    throw wrong(`the value for pgBackRest's repo1-${broken[0]} must be one line, without blanks at its ends`);
  const authority = config['s3-ca-file'] === '' ? '' : await read(config['s3-ca-file']);
  if (before?.authority === authority && isDeepStrictEqual(before.options, options)) return before;
  return { id: randomBytes(4).toString('hex'), options, authority };
}

/** Without a slash at the end, which pgBackRest refuses. */
export const plainLocation = (location: string): string => location.replace(/(?<=[^/])\/+$/, '');

function folderOptions(location: string): Readonly<Record<string, string>> {
  if (location.startsWith('/')) return { type: 'posix', path: location };
  throw wrong(
    `${quote(location)} is no repository. Give the absolute path of a folder that all members share, or s3://BUCKET/PATH`,
  );
}

async function bucketOptions(location: string, config: Config): Promise<Readonly<Record<string, string>>> {
  const [, bucket, path = '/'] = /^s3:\/\/([a-z0-9][a-z0-9._-]*)(\/.*)?$/i.exec(location) ?? [];
  if (bucket === undefined)
    throw wrong(`${quote(location)} has no valid bucket. Write it like s3://BUCKET/PATH`);
  const [region, endpoint] = [config['s3-region'], config['s3-endpoint']];
  if (endpoint.startsWith('http://'))
    throw wrong('--s3-endpoint: pgBackRest needs HTTPS. For a private CA, add --s3-ca-file');
  const [, host, port] =
    /^(?:https:\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?\/?$/i.exec(
      endpoint || `s3.${region}.amazonaws.com`,
    ) ?? [];
  if (host === undefined)
    throw wrong(`--s3-endpoint: ${quote(endpoint)} is not HOST, HOST:PORT or [IPV6]:PORT`);
  const { key, secret } = await s3Keys(config['s3-credentials-file'], config['s3-profile']);
  return {
    type: 's3',
    path,
    's3-bucket': bucket,
    's3-endpoint': host,
    's3-region': region,
    's3-uri-style': endpoint === '' ? 'host' : 'path',
    's3-key': key,
    's3-key-secret': secret,
    ...(port !== undefined && { 'storage-port': port }),
  };
}
