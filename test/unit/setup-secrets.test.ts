import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { newSecrets, readSecrets, writeSecrets } from '../../src/setup/certificates/cluster-secrets.js';

/** A host whose file of secrets has this content. */
function hostWith(stored: object): Parameters<typeof writeSecrets>[0] & { stored(): unknown } {
  let text = JSON.stringify(stored);
  return {
    stored: () => JSON.parse(text) as unknown,
    read: () => Promise.resolve(text),
    write: (_path, content) => {
      text = String(content);
      return Promise.resolve(true);
    },
  };
}

describe('the stored secrets of a cluster', () => {
  const secrets = newSecrets('17', { dataDirectory: '/data', configFile: '', port: 5432 });

  it('a file without a format opens, and keeps the fields of a later release when it is written again', async () => {
    const later = { ...secrets, later: 7, passwords: { ...secrets.passwords, backup: 'x' } };
    const host = hostWith(later);
    await writeSecrets(host, (await readSecrets(host)) ?? assert.fail());
    assert.deepEqual(host.stored(), { format: 1, ...later });
  });

  it('secrets of a newer format are neither read, overwritten nor stored', async () => {
    const host = hostWith({ format: 2 });
    await assert.rejects(readSecrets(host), /Upgrade pgcm/);
    await assert.rejects(writeSecrets(host, secrets), /Upgrade pgcm/);
    assert.deepEqual(host.stored(), { format: 2 });
    await assert.rejects(writeSecrets(hostWith(secrets), { ...secrets, format: 2 }), /Upgrade pgcm/);
  });
});
