import assert from 'node:assert/strict';
import { createHash, createHmac, verify } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { createServer, type Server } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { after, before, describe, it } from 'node:test';
import { AZURE_CONTAINER } from '../../playground/azurite.js';
import { writeDirectly } from '../../src/adapters/pgbackrest/direct-write.js';
import { readRepositorySettings } from '../../src/adapters/pgbackrest/pgbackrest-config.js';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { storageAt } from '../../src/cli/backup/storage.js';
import { memberIn, newServiceKey, noStorageFlags } from '../support/storage.js';
import { localAzurite, type Azurite } from './azurite-server.js';
import { forever } from './etcd-support.js';
import { becomeServerUser, freePort, serverFolder } from './server-process.js';

export const needsAzurite = true;

becomeServerUser();

const PATH = "/the shop's/größe+1";
const port = await freePort();
const endpoint = `localhost:${port}`;
const google = newServiceKey(endpoint);
const stored: string[][] = [];

const sha256 = (data: string): string => createHash('sha256').update(data).digest('hex');

function isSignedForS3({ method, url, headers }: IncomingMessage, body: string): boolean {
  const [, scope = '', names = '', signature] =
    /=id\/(.*),SignedHeaders=(.*),Signature=(.*)/.exec(headers.authorization ?? '') ?? [];
  const lines = names.split(';').map((name) => `${name}:${String(headers[name])}\n`);
  const request = sha256([method, url, '', lines.join(''), names, sha256(body)].join('\n'));
  let key: Buffer = Buffer.from('AWS4secret');
  for (const part of [
    ...scope.split('/'),
    ['AWS4-HMAC-SHA256', headers['x-amz-date'], scope, request].join('\n'),
  ])
    key = createHmac('sha256', key).update(part).digest();
  return scope.endsWith('/here/s3/aws4_request') && key.toString('hex') === signature;
}

function isSignedForGoogle(form: URLSearchParams): boolean {
  const [head = '', claim = '', signature = ''] = form.get('assertion')?.split('.') ?? [];
  const said = Buffer.from(claim, 'base64url')
    .toString()
    .replace(/\d{10}/g, 'TIME');
  stored.push([form.get('grant_type') ?? '', head, said]);
  return verify(
    'sha256',
    Buffer.from(`${head}.${claim}`),
    google['private_key'] ?? '',
    Buffer.from(signature, 'base64url'),
  );
}

/** Takes uploads as S3 and Google do. The real pgBackRest must pass the same checks. @returns undefined to refuse */
function answerTo(request: IncomingMessage, body: string): object | undefined {
  const { pathname, searchParams } = new URL(request.url ?? '', 'https://localhost');
  if (pathname === '/token')
    return isSignedForGoogle(new URLSearchParams(body))
      ? { access_token: 'good', token_type: 'Bearer', expires_in: 3_600 }
      : undefined;
  if (request.headers.authorization !== 'Bearer good' && !isSignedForS3(request, body)) return undefined;
  searchParams.delete('fields');
  stored.push([request.method ?? '', pathname, searchParams.toString(), body]);
  return { md5Hash: createHash('md5').update(body).digest('base64'), size: String(body.length) };
}

describe("pgcm's own writes to object storage, as pgBackRest 2.60 needs them", () => {
  const folder = serverFolder('storage');
  const inFolder = (name: string): string => join(folder.path, name);
  const tool = new PgBackRest(memberIn(folder.path));
  let azurite: Azurite;
  let server: Server;
  before(async () => {
    azurite = await localAzurite(folder.path);
    const tls = { key: readFileSync(inFolder('storage.key')), cert: readFileSync(inFolder('storage.crt')) };
    server = createServer(tls, (request, response) => {
      void text(request).then((body) => {
        const answer = answerTo(request, body);
        response.statusCode = answer === undefined ? 403 : 200;
        return response.end(JSON.stringify(answer ?? { error: 'denied' }));
      });
    }).listen(port, '127.0.0.1');
  });
  after(async () => {
    server.close();
    await azurite.server.end('SIGKILL');
    folder.remove();
  });

  async function use(location: string, keys?: string): Promise<void> {
    if (keys !== undefined) writeFileSync(azurite.access['storage-credentials-file'], keys);
    const config = {
      ...noStorageFlags,
      ...azurite.access,
      ...(location !== AZURE_CONTAINER && { 'storage-endpoint': endpoint }),
    };
    await tool.configure({ id: 'r', ...(await storageAt(location + PATH, config)) }, { keep: '1' });
  }
  const write = async (content: string): Promise<void> =>
    writeDirectly(
      await readRepositorySettings(inFolder('pgbackrest.conf')),
      'file',
      Buffer.from(content),
      'pg01',
      forever,
    );

  it('can be read by pgBackRest from Azurite, which refuses a wrong key', async () => {
    await use(AZURE_CONTAINER);
    for (const content of ['', 'second']) {
      await write(content);
      assert.equal(await tool.readText('file', forever), content);
    }
    await use(AZURE_CONTAINER, 'd3Jvbmc=');
    await assert.rejects(write(''), /pg01 could not write.* 403 \(Auth\w+\)/);
    await assert.rejects(tool.inventory(forever), /403.*Check the keys/);
  });

  const s3 = (secret: string): string => `aws_access_key_id = id\naws_secret_access_key = ${secret}`;
  for (const [location, right, wrong] of [
    ['s3://bucket', s3('secret'), s3('wrong')],
    ['gs://bucket', JSON.stringify(google), JSON.stringify(newServiceKey(endpoint))],
  ] as const) {
    it(`equal those of pgBackRest for ${location}`, async () => {
      await use(location, right);
      await tool.put('file', 'text', forever);
      const expected = stored.splice(0);
      assert.equal(expected.at(-1)?.at(-1), 'text');
      await write('text');
      assert.deepEqual(stored.splice(0), expected);
      await use(location, wrong);
      await assert.rejects(write(''), /403 \(denied\)/);
    });
  }
});
