import assert from 'node:assert/strict';
import { it } from 'node:test';
import { newPassword, newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { withKeptPassword } from '../../src/setup/takeover/kept-password.js';

const fresh = newSecrets('17', { dataDirectory: '/data', configFile: '', port: 5432 });

async function passwordsAfter(kept: string | undefined, createsApp: boolean) {
  const read = (path: string) => Promise.resolve(path === '/var/backups/pgcm/app.pgpass' ? kept : undefined);
  const takeover = { standbyUser: 'replicator', createsApp, settings: {} };
  return (await withKeptPassword({ read }, { ...fresh, takeover })).passwords;
}

it('a takeover after pgcm leave uses the password that the role app still has', async () => {
  const app = newPassword();
  assert.deepEqual(await passwordsAfter(`*:*:*:app:${app}\n`, false), { ...fresh.passwords, app });
});

it("a new role gets a new password, and an administrator's own is not handed out", async () => {
  assert.deepEqual(await passwordsAfter(`*:*:*:app:${newPassword()}\n`, true), fresh.passwords);
  for (const kept of [undefined, '', "*:*:*:app:it's mine\n"])
    assert.deepEqual(await passwordsAfter(kept, false), fresh.passwords);
});
