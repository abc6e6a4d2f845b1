import { createHash, createHmac } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import type { IncomingMessage } from 'node:http';
import { request } from 'node:https';
import { isIPv6 } from 'node:net';
import { dirname, join } from 'node:path';
import { text } from 'node:stream/consumers';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { exec } from '../../util/exec.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import type { RepositorySettings } from './pgbackrest-config.js';

const TIMEOUT: Milliseconds = 45_000;

/** Stores a small file in the repository. pgBackRest 2.60 has no command for that. */
export async function writeDirectly(
  settings: RepositorySettings,
  name: string,
  bytes: Buffer,
  member: string,
  signal: AbortSignal,
): Promise<void> {
  const path = join(settings['path'] ?? '/', name);
  const what = `${member} tried to write ${name} to the repository`;
  const failed = `pgcm on ${member} could not write to the repository`;
  if (settings['type'] === 's3') {
    return runWithDeadline(what, TIMEOUT, signal, (on) =>
      upload(settings, path, bytes, on).catch((error: unknown) => {
        on.throwIfAborted();
        throw new PgcmError(
          'unavailable',
          `${failed}: ${describeError(error)}. Check the bucket and the keys for S3`,
        );
      }),
    );
  }
  // In a process of its own, so that a mount that hangs blocks none of pgcm's threads.
  const script =
    'umask 027 && mkdir -p "$1" && cat >"$2.tmp" && sync "$2.tmp" && mv -fT "$2.tmp" "$2" && sync "$1"';
  const how = { what, timeout: TIMEOUT, signal, input: bytes };
  const { status, stderr } = await exec('sh', ['-c', script, 'sh', dirname(path), path], how);
  if (status === 0) return;
  const advice = 'The folder must exist on each member, and belong to the user postgres';
  throw new PgcmError('unavailable', `${failed}: ${stderr.trim()}. ${advice}`);
}

const sha256 = (data: string | Buffer): string => createHash('sha256').update(data).digest('hex');

const encode = (part: string): string =>
  encodeURIComponent(part).replace(/[!'()*]/g, (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`);

async function upload(
  settings: RepositorySettings,
  key: string,
  bytes: Buffer,
  signal: AbortSignal,
): Promise<void> {
  const { 's3-bucket': bucket = '', 's3-endpoint': endpoint = '', 'storage-port': port = '443' } = settings;
  const { 's3-kms-key-id': kmsKey, 'storage-tag': tag, 'storage-ca-file': caFile } = settings;
  const isInPath = settings['s3-uri-style'] === 'path';
  const host = isInPath ? endpoint.replace(/^\[|\]$/g, '') : `${bucket}.${endpoint}`;
  const path = (isInPath ? `/${bucket}${key}` : key).split('/').map(encode).join('/');
  const headers = signed(settings, path, sha256(bytes), {
    host: (isIPv6(host) ? `[${host}]` : host) + (port === '443' ? '' : `:${port}`),
    // A bucket with Object Lock demands this.
    'content-md5': createHash('md5').update(bytes).digest('base64'),
    ...(settings['s3-requester-pays'] === 'y' && { 'x-amz-request-payer': 'requester' }),
    ...(tag !== undefined && { 'x-amz-tagging': encode(tag).replace('%3D', '=') }),
    ...(kmsKey !== undefined && {
      'x-amz-server-side-encryption': 'aws:kms',
      'x-amz-server-side-encryption-aws-kms-key-id': kmsKey,
    }),
  });
  // Like pgBackRest, trust the CAs of the system, and not those that come with Node.js.
  const ca = await (caFile === undefined
    ? readFile('/etc/ssl/certs/ca-certificates.crt').catch(() => undefined)
    : readFile(caFile));
  const answer = await new Promise<IncomingMessage>((resolve, reject) => {
    request({ method: 'PUT', host, port, path, headers, ca, signal, agent: false }, resolve)
      .on('error', reject)
      .end(bytes);
  });
  const code = /<Code>(\w+)<\/Code>/.exec(await text(answer))?.[1] ?? 'no reason';
  if (answer.statusCode !== 200)
    throw new PgcmError('unavailable', `${host} has answered with ${String(answer.statusCode)} (${code})`);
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
