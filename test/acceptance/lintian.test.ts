import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { debianPackage } from '../../playground/hosts/installed.js';

it('lintian finds no error in the Debian package', async () => {
  const file = await debianPackage();
  const hosts = await Hosts.create({ name: 't-lintian' });
  const long = { timeoutMs: 300_000 };
  try {
    await hosts.up('pg01', '10.0.0.1');
    await hosts.copy(file, 'pg01', '/root/pgcm.deb');
    await hosts.check('pg01', 'apt-get install --yes --no-install-recommends lintian', long);
    const { stdout } = await hosts.run('pg01', 'lintian --allow-root pgcm.deb', long);
    assert.deepEqual(stdout.match(/^E: .*/gm) ?? [], []);
    assert.match(stdout, /^W: pgcm: /m);
  } finally {
    await hosts.end();
  }
});
