import assert from 'node:assert/strict';
import { it } from 'node:test';
import { BackedUp } from './native-backed-up.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const DEFAULTS = [
  'role = app',
  'default_transaction_read_only = on',
  'statement_timeout = 1',
  'idle_session_timeout = 1',
  'local_preload_libraries = missing',
];

it('a verification takes neither the defaults nor the encoding of a database for damage', async (test) => {
  const site = await BackedUp.start();
  test.after(() => site.remove());
  await site.sql('CREATE ROLE app');
  // PostgreSQL cannot convert this encoding to UTF8.
  await site.sql("CREATE DATABASE shop OWNER app TEMPLATE template0 ENCODING MULE_INTERNAL LOCALE 'C'");
  for (const setting of DEFAULTS) await site.sql(`ALTER DATABASE shop SET ${setting}`);
  await site.pgcm(0, 'backup', 'setup', site.repository, '--verify-every', '0');
  await site.until('there is a backup', ({ backups }) => backups.length === 1);
  assert.match(await site.pgcm(0, 'backup', 'verify'), /checked the data/);
});
