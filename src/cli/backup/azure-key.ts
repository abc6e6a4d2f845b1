import { env } from 'node:process';
import { PgcmError } from '../../domain/errors.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';

export interface AzureKey {
  readonly key: string;
  /** Only from a connection string. */
  readonly endpoint: string | undefined;
}

const wrong = (why: string): PgcmError => new PgcmError('usage', why);

/**
 * Reads a file with the key of a storage account, its connection string, or the variables of the Azure CLI. Without a
 * file, it reads the environment.
 * @throws PgcmError `usage`. It never quotes a key.
 */
export async function azureKey(file: string, account: string): Promise<AzureKey> {
  const source = file || 'the environment';
  const text =
    file === '' ? variables() : (await readUserText(file, { limit: SMALL_FILE })).replace(/^[ \t]*#.*/gm, '');
  const field = (names: string): string | undefined => {
    const found = text.matchAll(new RegExp(`\\b(?:${names})[ \\t]*=[ \\t]*["']?([^\\s"';]+)`, 'gi'));
    const [value, other] = new Set([...found].map(([, one]) => one));
    if (other === undefined) return value;
    throw wrong(`${source} has several values for ${names.replace('|', ' or ')}. Remove all but one`);
  };
  if ((field('AccountName|AZURE_STORAGE_ACCOUNT') ?? account) !== account)
    throw wrong(
      `${source} names another storage account than ${account}. Write the location like azure://ACCOUNT/CONTAINER/PATH`,
    );
  const key = field('AccountKey|AZURE_STORAGE_KEY') ?? text.trim().replace(/^["']|["']$/g, '');
  const suffix = field('EndpointSuffix');
  if (/^[a-z0-9+/]+={0,2}$/i.test(key) && key.length % 4 === 0)
    return { key, endpoint: field('BlobEndpoint') ?? (suffix && `${account}.blob.${suffix}`) };
  if (/\bsig=/.test(text))
    throw wrong(
      `${source} has a shared access signature. It will expire, and archiving would stop. Give an access key of the account`,
    );
  throw wrong(
    file === ''
      ? 'the key for Azure is missing or incomplete. Set AZURE_STORAGE_KEY, or add --storage-credentials-file or --instance-role'
      : `${file} must have one complete access key of the storage account, or its connection string`,
  );
}

const variables = (): string =>
  ['ACCOUNT', 'KEY', 'CONNECTION_STRING', 'SAS_TOKEN']
    .map((name) => `AZURE_STORAGE_${name}=${env[`AZURE_STORAGE_${name}`] ?? ''}`)
    .join('\n');
