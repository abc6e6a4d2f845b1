import assert from 'node:assert/strict';
import { it } from 'node:test';
import { newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { currentSecrets } from '../../src/setup/follow-version.js';
import { places } from '../../src/setup/places.js';

it('the version of the cluster is that of the data, and the stored one while there is no data', async () => {
  const secrets = newSecrets('15', { dataDirectory: '/data', configFile: '', port: 5432 });
  const files = new Map([[places.secrets as string, JSON.stringify(secrets)]]);
  const system = { read: (path: string) => Promise.resolve(files.get(path)) };
  assert.deepEqual(await currentSecrets(system), secrets);
  files.set('/data/PG_VERSION', '17\n');
  assert.deepEqual(await currentSecrets(system), { ...secrets, postgres: '17' });
});
