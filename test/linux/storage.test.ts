import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { repositoryRecord } from '../../src/adapters/etcd/stores/operations/backup-records.js';
import {
  readRepositorySettings,
  usesInstanceRole,
  writeConfig,
} from '../../src/adapters/pgbackrest/pgbackrest-config.js';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { kitText, readKit } from '../../src/cli/backup/kit.js';
import { requireWholeSource, sourceKit } from '../../src/cli/backup/source.js';
import { storageAt, type StorageConfig } from '../../src/cli/backup/storage.js';
import { DAY, type BackupPolicy, type Repository } from '../../src/domain/backup/backup.js';
import type { ServerState } from '../../src/domain/server.js';
import { restoreFirstMember } from '../../src/operations/restore/first-member.js';
import { memberIn, newServiceKey, noStorageFlags } from '../support/storage.js';

// These tests only write configuration files. They never start the real pgBackRest, which would ask a cloud.

const folder = mkdtempSync(join(tmpdir(), 'pgcm-'));
after(() => rmSync(folder, { recursive: true }));
const [file, kit, conf] = [join(folder, 'keys'), join(folder, 'kit'), join(folder, 'pgbackrest.conf')];
const [AZURE, KEY] = ['azure://acme/backups/shop', 'SECRET+/SECRET=='];
const policy: BackupPolicy = {
  ...{ repository: 'r', location: AZURE, isOn: true, every: DAY, offset: 0, fullEvery: DAY },
  ...{ verifyEvery: 0, keep: '2', scratch: '', fullAfter: undefined },
};

async function repositoryAt(
  location: string,
  keys: string | Buffer,
  more: Partial<StorageConfig> = {},
): Promise<Repository> {
  writeFileSync(file, keys);
  return {
    id: 'r',
    ...(await storageAt(location, { ...noStorageFlags, 'storage-credentials-file': file, ...more })),
  };
}

async function written(repository: Repository): Promise<Readonly<Record<string, string>>> {
  await writeConfig(conf, memberIn(folder), repository, policy);
  return readRepositorySettings(conf);
}

const refuses = (attempt: Promise<unknown>, why: RegExp): Promise<void> =>
  assert.rejects(attempt, ({ message }: Error) => why.test(message) && !message.includes('SECRET'));

describe('a repository in Azure', () => {
  it('takes a key, variables or a connection string', async () => {
    const connection = `DefaultEndpointsProtocol=https;AccountName=acme;AccountKey=${KEY}`;
    for (const [keys, endpoint = 'blob.core.windows.net', style = 'host', port] of [
      [`\uFEFF"${KEY}"\r\n`],
      [`# AZURE_STORAGE_KEY=b2xk\nexport AZURE_STORAGE_ACCOUNT=acme\nexport AZURE_STORAGE_KEY='${KEY}'\n`],
      [
        JSON.stringify({
          connectionString: `${connection};BlobEndpoint=https://acme.blob.core.windows.net/`,
        }),
      ],
      [`${connection};EndpointSuffix=core.example.org`, 'blob.core.example.org'],
      [`${connection};BlobEndpoint=https://store:10000/acme;`, 'store', 'path', '10000'],
    ] as const) {
      const found = await written(await repositoryAt(AZURE, keys));
      const names = [
        'azure-account',
        'azure-container',
        'path',
        'azure-key',
        'azure-endpoint',
        'azure-uri-style',
        'storage-port',
      ];
      assert.deepEqual(
        names.map((name) => found[name]),
        ['acme', 'backups', '/shop', KEY, endpoint, style, port],
      );
    }
  });

  it('says what is wrong without quoting a secret', async () => {
    await refuses(repositoryAt(AZURE, 'sv=2030&sig=SECRET'), /will expire/);
    await refuses(repositoryAt(AZURE, KEY.slice(0, -1)), /complete access key/);
    await refuses(repositoryAt(AZURE, `AccountKey=${KEY}\nAccountKey=b2xk`), /several values/);
    await refuses(
      repositoryAt('azure://backups/shop', `AccountName=acme;AccountKey=${KEY}`),
      /another storage account/,
    );
    await refuses(repositoryAt(`${AZURE}?sig=SECRET`, KEY), /ACCOUNT\/CONTAINER/);
    await refuses(repositoryAt(AZURE, KEY, { 'instance-role': true }), /not both/);
  });
});

describe("Google's key file", () => {
  const key = newServiceKey('localhost');
  const text = JSON.stringify(key, undefined, 2);

  it('is the same however it was saved', async () => {
    const expected = await repositoryAt('gs://bucket', text);
    for (const saved of [Buffer.from(`\uFEFF${text.replaceAll('\n', '\r\n')}`, 'utf16le'), btoa(text)])
      assert.deepEqual(await repositoryAt('gs://bucket', saved), expected);
    await refuses(repositoryAt('gs://bucket', '{"private_key": SECRET'), /not JSON/);
    await refuses(
      repositoryAt('gs://bucket', JSON.stringify({ ...key, private_key: 'SECRET' })),
      /no valid private_key/,
    );
  });

  it('gets through the kit into a private file, which goes with the repository', async () => {
    writeFileSync(kit, kitText({ repository: await repositoryAt('gs://bucket', text), policy }));
    const { 'gcs-key': path = '' } = await written((await readKit(kit)).repository);
    assert.deepEqual({ type: 'service_account', ...(JSON.parse(readFileSync(path, 'utf8')) as object) }, key);
    assert.equal(statSync(path).mode & 0o777, 0o600);
    assert.doesNotMatch(readFileSync(conf, 'utf8'), /PRIVATE/);
    await written(await repositoryAt('/backups', ''));
    assert.equal(existsSync(path), false);
  });

  it('alone needs formats that earlier releases refuse', async () => {
    const formats = (repository: Repository): unknown =>
      (kitText({ repository, policy }) + repositoryRecord.stored(repository)).match(
        /(?<=_kit": |"format":)\d/g,
      );
    assert.deepEqual(formats(await repositoryAt('gs://bucket', text)), ['2', '3']);
    assert.deepEqual(formats(await repositoryAt(AZURE, KEY)), ['1', '1']);
  });
});

it('an instance role is configured without any key', async () => {
  for (const [type, location] of Object.entries({ s3: 's3://bucket', gcs: 'gs://bucket', azure: AZURE })) {
    const found = await written(
      await repositoryAt(location, '', { 'instance-role': true, 'storage-credentials-file': '' }),
    );
    assert.deepEqual(
      Object.entries(found).filter(([name]) => name.includes('key')),
      [[`${type}-key-type`, 'auto']],
    );
    assert.ok(usesInstanceRole(found));
  }
  assert.ok(!usesInstanceRole(await written(await repositoryAt(AZURE, KEY))));
});

it('an instance role is refused only with a pgBackRest that lacks repo-put', async (t) => {
  const [tool, { signal }, path] = [new PgBackRest(memberIn(folder)), t, process.env['PATH']];
  // The real program is not in this PATH.
  symlinkSync('/usr/bin/env', join(folder, 'env'));
  process.env['PATH'] = folder;
  t.after(() => (process.env['PATH'] = path));
  const exitWith = (status: number): void =>
    writeFileSync(join(folder, 'pgbackrest'), `#!/bin/sh\nexit ${status}`, { mode: 0o700 });
  await written({ id: 'r', options: { type: 's3', 's3-key-type': 'auto' }, authority: '' });
  exitWith(0);
  assert.equal(await tool.whyNoOwnFiles(signal), '');
  exitWith(48);
  assert.match(await tool.whyNoOwnFiles(signal), /pg01 cannot keep its heartbeat/);
});

describe('a copy of the repository', () => {
  const config = { ...noStorageFlags, 'from-backup': kit, repository: '/copy/' };
  const cipher = { 'cipher-type': 'aes-256-cbc', 'cipher-pass': 'sesame' };
  const original = { id: 'r', options: { type: 's3', 's3-key': 'k', ...cipher }, authority: 'CA' };
  const toolOptions = { 'process-max': '4', 'repo1-s3-kms-key-id': 'old' };

  it('has only the passphrase of the original', async () => {
    writeFileSync(kit, kitText({ repository: original, policy: { ...policy, toolOptions } }));
    const { id } = (await sourceKit(config)).repository;
    assert.deepEqual(await sourceKit(config), {
      repository: { id, options: { type: 'posix', path: '/copy', ...cipher }, authority: '' },
      policy: { ...policy, repository: id, location: '/copy', toolOptions: { 'process-max': '4' } },
    });
  });

  it('is not swapped for the original by the second run of an interrupted restore', async () => {
    await written((await sourceKit(config)).repository);
    const source = {
      repository: original,
      policy,
      target: { kind: 'end' },
      isForced: true,
      onProgress: () => undefined,
    } as const;
    const state = { kind: 'stopped', isNew: true } as ServerState;
    await assert.rejects(
      restoreFirstMember(memberIn(folder), state, source, new AbortController().signal),
      /not from this repository/,
    );
  });

  it('is never half named', () => {
    assert.throws(
      () => requireWholeSource({ ...config, 'from-backup': '' }, undefined),
      /needs --from-backup/,
    );
    assert.throws(
      () => requireWholeSource({ ...config, repository: '' }, new Set(['storage-endpoint'])),
      /--repository LOCATION/,
    );
  });
});
