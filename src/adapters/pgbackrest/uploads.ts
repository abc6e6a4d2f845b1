import { createHash, createHmac, sign } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import type { RepositorySettings } from './pgbackrest-config.js';
import { serviceKey } from './service-key.js';
import { platform } from '../../util/this-platform.js';

/** @param key the name of the object, after a slash */
type Upload = (
  settings: RepositorySettings,
  key: string,
  bytes: Buffer,
  signal: AbortSignal,
) => Promise<void>;

/** Stores one small object. The names are pgBackRest's types of repository. */
export const uploads: Readonly<Record<string, Upload>> = { s3: toS3, azure: toAzure, gcs: toGoogle };

const sha256 = (data: string | Buffer): string => createHash('sha256').update(data).digest('hex');

const encode = (part: string): string =>
  encodeURIComponent(part).replace(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);

const md5 = (bytes: Buffer): string => createHash('md5').update(bytes).digest('base64');

const urlOf = ({ 'storage-port': port = '443' }: RepositorySettings, host: string, path: string): URL =>
  new URL(`https://${host}:${port}${path.split('/').map(encode).join('/')}`);

async function toS3(
  settings: RepositorySettings,
  key: string,
  bytes: Buffer,
  signal: AbortSignal,
): Promise<void> {
  const { 's3-bucket': bucket = '', 's3-endpoint': endpoint = '' } = settings;
  const { 's3-kms-key-id': kmsKey, 'storage-tag': tag } = settings;
  const url =
    settings['s3-uri-style'] === 'path'
      ? urlOf(settings, endpoint, `/${bucket}${key}`)
      : urlOf(settings, `${bucket}.${endpoint}`, key);
  const headers = signed(settings, url.pathname, sha256(bytes), {
    host: url.host,
    // A bucket with Object Lock demands this.
    'content-md5': md5(bytes),
    ...(settings['s3-requester-pays'] === 'y' && { 'x-amz-request-payer': 'requester' }),
    ...(tag !== undefined && { 'x-amz-tagging': encode(tag).replace('%3D', '=') }),
    ...(kmsKey !== undefined && {
      'x-amz-server-side-encryption': 'aws:kms',
      'x-amz-server-side-encryption-aws-kms-key-id': kmsKey,
    }),
  });
  await send(settings, url, { method: 'PUT', headers, signal }, bytes);
}

type Headers = Readonly<Record<string, string>>;

/** Adds AWS Signature Version 4. */
function signed(settings: RepositorySettings, path: string, digest: string, given: Headers): Headers {
  const { 's3-region': region = '', 's3-key': id = '', 's3-key-secret': secret = '' } = settings;
  const time = new Date().toISOString().replace(/[-:]|\.\d+/g, '');
  const headers: Headers = { ...given, 'x-amz-content-sha256': digest, 'x-amz-date': time };
  const names = Object.keys(headers).sort();
  const lines = names.map((name) => `${name}:${headers[name] ?? ''}`);
  const canonical = ['PUT', path, '', ...lines, '', names.join(';'), digest].join('\n');
  const scope = [time.slice(0, 8), region, 's3', 'aws4_request'];
  const signature = [...scope, ['AWS4-HMAC-SHA256', time, scope.join('/'), sha256(canonical)].join('\n')]
    .reduce<Buffer>(
      (key, part) => createHmac('sha256', key).update(part).digest(),
      Buffer.from(`AWS4${secret}`),
    )
    .toString('hex');
  const authorization = `AWS4-HMAC-SHA256 Credential=${id}/${scope.join('/')},SignedHeaders=${names.join(';')},Signature=${signature}`;
  return { ...headers, authorization };
}

async function toAzure(
  settings: RepositorySettings,
  key: string,
  bytes: Buffer,
  signal: AbortSignal,
): Promise<void> {
  const { 'azure-account': account = '', 'azure-container': container = '' } = settings;
  const { 'azure-endpoint': endpoint = '', 'azure-key': secret = '' } = settings;
  const url =
    settings['azure-uri-style'] === 'path'
      ? urlOf(settings, endpoint, `/${account}/${container}${key}`)
      : urlOf(settings, `${account}.${endpoint}`, `/${container}${key}`);
  // The signature needs them in alphabetical order.
  const own = {
    'x-ms-blob-type': 'BlockBlob',
    'x-ms-date': new Date().toUTCString(),
    'x-ms-version': '2021-06-08',
  };
  const canonical = [
    // One line for each of eleven standard headers, of which only Content-Length and Content-MD5 are sent.
    ...['PUT', '', '', bytes.length || '', md5(bytes), '', '', '', '', '', '', ''],
    ...Object.entries(own).map(([name, value]) => `${name}:${value}`),
    `/${account}${url.pathname}`,
  ].join('\n');
  const signature = createHmac('sha256', Buffer.from(secret, 'base64')).update(canonical).digest('base64');
  const headers = { ...own, 'content-md5': md5(bytes), authorization: `SharedKey ${account}:${signature}` };
  await send(settings, url, { method: 'PUT', headers, signal }, bytes);
}

async function toGoogle(
  settings: RepositorySettings,
  key: string,
  bytes: Buffer,
  signal: AbortSignal,
): Promise<void> {
  const { 'gcs-bucket': bucket = '', 'gcs-endpoint': endpoint = '' } = settings;
  const url = new URL(
    `https://${endpoint}/upload/storage/v1/b/${bucket}/o?name=${encode(key.slice(1))}&uploadType=media`,
  );
  const headers = { authorization: `Bearer ${await googleToken(settings, signal)}` };
  await send(settings, url, { method: 'POST', headers, signal }, bytes);
}

/** Exchanges a signed claim for an access token, as in RFC 7523. */
async function googleToken(settings: RepositorySettings, signal: AbortSignal): Promise<string> {
  const key = serviceKey.parse(JSON.parse(await readFile(settings['gcs-key'] ?? '', 'utf8')));
  const [now, scope] = [
    Math.floor(Date.now() / 1_000),
    'https://www.googleapis.com/auth/devstorage.read_write',
  ];
  const claim = [
    { alg: 'RS256', typ: 'JWT' },
    { iss: key.client_email, scope, aud: key.token_uri, exp: now + 3_600, iat: now },
  ]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.');
  const form = new URLSearchParams({
    assertion: `${claim}.${sign('sha256', Buffer.from(claim), key.private_key).toString('base64url')}`,
    grant_type: 'urn:ietf:params:oauth:grant-type:jwt-bearer',
  });
  const headers = { 'content-type': 'application/x-www-form-urlencoded' };
  const answer = await send(
    settings,
    new URL(key.token_uri),
    { method: 'POST', headers, signal },
    form.toString(),
  );
  return z.object({ access_token: z.string() }).parse(JSON.parse(answer)).access_token;
}

async function send(
  { 'storage-ca-file': caFile }: RepositorySettings,
  url: URL,
  how: { readonly method: string; readonly headers: Headers; readonly signal: AbortSignal },
  body: Buffer | string,
): Promise<string> {
  // Like pgBackRest, trust the CAs of the system, and not those that come with Node.js.
  const ca = await (caFile === undefined
    ? readFile(platform.caBundle).catch(() => undefined)
    : readFile(caFile));
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    request(url, { ...how, ca, agent: false }, resolve)
      .on('error', reject)
      .end(body);
  });
  const said = await text(answer);
  if (answer.statusCode === 200 || answer.statusCode === 201) return said;
  const code = /(?:<Code>|"(?:reason|error)": ?")(\w+)/.exec(said)?.[1] ?? 'no reason';
  throw new PgcmError(
    'unavailable',
    `${url.hostname} has answered with ${String(answer.statusCode)} (${code})`,
  );
}
