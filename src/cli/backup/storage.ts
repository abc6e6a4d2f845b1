import type { ConfigOf } from '../../config/options.js';
import type { StorageFlag } from '../../config/options/operation.js';
import { quote } from '../../domain/address.js';
import { KEY_FILE, type Repository } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import { readPemFile } from '../../util/crypto/pem.js';
import { azureKey } from './azure-key.js';
import { googleKey } from './google-key.js';
import { s3Keys } from './s3-keys.js';

export type StorageConfig = Pick<ConfigOf<'backup'>, StorageFlag>;

type Options = Repository['options'];

interface Access {
  readonly endpoint: string;
  readonly file: string;
  readonly usesRole: boolean;
}

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

/** What follows a question mark may be a signature. */
const shown = (url: string): string => quote(url.replace(/\?.*/s, '?...'));

/** Without a slash at the end, which pgBackRest refuses. */
export const plainLocation = (location: string): string => location.replace(/(?<=[^/])\/+$/, '');

/**
 * How pgBackRest reaches a location. This asks no server.
 * @throws PgcmError `usage`
 */
export async function storageAt(location: string, config: StorageConfig): Promise<Omit<Repository, 'id'>> {
  const given = (name: 'endpoint' | 'credentials-file' | 'ca-file'): string =>
    config[`storage-${name}`] || config[`s3-${name}`];
  const access = {
    endpoint: given('endpoint'),
    file: given('credentials-file'),
    usesRole: config['instance-role'],
  };
  if (access.usesRole && access.file !== '')
    throw wrong('give either --instance-role or a file with keys, not both');
  const options = await optionsAt(location, access, config);
  const authority = given('ca-file') && (await authorityIn(given('ca-file')));
  return { options, authority };
}

/** pgBackRest reads only PEM, and no certificate at all of a file with a damaged one. */
async function authorityIn(path: string): Promise<string> {
  const { pem, damage, unknown } = await readPemFile(path, 'certificate');
  const unread = damage ?? unknown;
  if (unread !== undefined) throw wrong(unread);
  return pem.toString();
}

/** @throws PgcmError `usage` if a value would not stay as it is in pgBackRest's file */
export function requireLines(options: Options): void {
  for (const [name, value] of Object.entries(options))
    if (name !== KEY_FILE && (/[\0\n\r]/.test(value) || value !== value.trim() || value.length > 1_000))
      throw wrong(
        `the value for pgBackRest's repo1-${name} must be one line, without blanks at its ends, of up to 1000 characters`,
      );
}

function optionsAt(location: string, access: Access, config: StorageConfig): Promise<Options> {
  if (location.startsWith('/')) return Promise.resolve({ type: 'posix', path: location });
  if (location.startsWith('s3://')) return s3Options(location, access, config);
  if (location.startsWith('azure://')) return azureOptions(location, access);
  if (location.startsWith('gs://')) return googleOptions(location, access);
  throw wrong(
    `${shown(location)} is no repository. Give the absolute path of a directory that all members share, ` +
      's3://BUCKET/PATH, gs://BUCKET/PATH or azure://ACCOUNT/CONTAINER/PATH',
  );
}

function bucketIn(location: string): { readonly bucket: string; readonly path: string } {
  const [, bucket, path = '/'] = /^\w+:\/\/([a-z0-9][a-z0-9._-]*)(\/.*)?$/i.exec(location) ?? [];
  if (bucket !== undefined) return { bucket, path };
  throw wrong(
    `${shown(location)} has no valid bucket. Write it like ${location.replace(/:.*/s, '')}://BUCKET/PATH`,
  );
}

function addressIn(endpoint: string): { readonly host: string; readonly port: string | undefined } {
  if (endpoint.startsWith('http://'))
    throw wrong(
      `the endpoint is ${shown(endpoint)}, but pgBackRest needs HTTPS. For a private CA, add --storage-ca-file`,
    );
  const [, host, port] = /^(?:https:\/\/)?([\w.-]+|\[[\da-f:.]+\])(?::(\d+))?\/?$/i.exec(endpoint) ?? [];
  if (host !== undefined) return { host, port };
  throw wrong(`the endpoint ${shown(endpoint)} is not HOST, HOST:PORT or [IPV6]:PORT`);
}

async function s3Options(
  location: string,
  { endpoint, file, usesRole }: Access,
  { 's3-region': region, 's3-profile': profile }: StorageConfig,
): Promise<Options> {
  const { bucket, path } = bucketIn(location);
  const { host, port } = addressIn(endpoint || `s3.${region}.amazonaws.com`);
  const keys = usesRole ? undefined : await s3Keys(file, profile);
  return {
    type: 's3',
    path,
    's3-bucket': bucket,
    's3-endpoint': host,
    's3-region': region,
    's3-uri-style': endpoint === '' ? 'host' : 'path',
    ...(keys === undefined
      ? { 's3-key-type': 'auto' }
      : { 's3-key': keys.key, 's3-key-secret': keys.secret }),
    ...(port !== undefined && { 'storage-port': port }),
  };
}

async function azureOptions(location: string, { endpoint, file, usesRole }: Access): Promise<Options> {
  const [, account, container = '', path = '/'] =
    /^azure:\/\/([a-z0-9]{3,24})\/([a-z0-9-]{3,63})(\/[^?]*)?$/.exec(location) ?? [];
  if (account === undefined)
    throw wrong(
      `${shown(location)} has no valid storage account and container. Write it like azure://ACCOUNT/CONTAINER/PATH`,
    );
  const found = usesRole ? undefined : await azureKey(file, account);
  const url = endpoint || (found?.endpoint ?? 'blob.core.windows.net');
  // Azure's clouds have the account before the host's name, and emulators after it. pgBackRest adds it in both cases.
  const { host, port } = addressIn(url.replace(new RegExp(`(?<!/)/${account}/?$`), ''));
  const domain = host.replace(new RegExp(`^${account}\\.`), '');
  return {
    type: 'azure',
    path,
    'azure-account': account,
    'azure-container': container,
    'azure-endpoint': domain,
    'azure-uri-style': domain !== host || host.startsWith('blob.core.') ? 'host' : 'path',
    ...(found === undefined ? { 'azure-key-type': 'auto' } : { 'azure-key': found.key }),
    ...(port !== undefined && { 'storage-port': port }),
  };
}

async function googleOptions(location: string, { endpoint, file, usesRole }: Access): Promise<Options> {
  const { bucket, path } = bucketIn(location);
  const { host, port } = addressIn(endpoint || 'storage.googleapis.com');
  return {
    type: 'gcs',
    path,
    'gcs-bucket': bucket,
    // pgBackRest ignores storage-port for this type.
    'gcs-endpoint': port === undefined ? host : `${host}:${port}`,
    ...(usesRole ? { 'gcs-key-type': 'auto' } : { [KEY_FILE]: await googleKey(file) }),
  };
}
