import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { keepHostName } from '../../src/setup/host-name.js';
import { System } from '../../src/setup/system.js';

describe('a hardened host', () => {
  let folder: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'pgcm-hardened-'));
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('with umask 077, the setup opens only the folders that it makes', async (t) => {
    const before = process.umask(0o077);
    t.after(() => process.umask(before));
    const { uid, gid } = statSync(folder);
    await new System(t.signal).write(join(folder, 'etc/tls/key'), 'secret', {
      owner: `${uid}:${gid}`,
      mode: 0o640,
    });
    const modes = ['.', 'etc', 'etc/tls', 'etc/tls/key'].map(
      (name) => statSync(join(folder, name)).mode & 0o777,
    );
    assert.deepEqual(modes, [0o700, 0o755, 0o755, 0o640]);
  });

  it('the proxy of a member keeps its first host name, unless the files now belong to another member or none', async () => {
    const file = join(folder, 'name');
    assert.equal(await keepHostName('pg01', 'pg01.example.com', file), 'pg01.example.com');
    assert.equal(await keepHostName('pg01', 'renamed', file), 'pg01.example.com');
    assert.equal(await keepHostName('pg04', 'copy', file), 'copy');
    for (const host of ['app1', 'app2']) assert.equal(await keepHostName('', host, file), host);
  });

  it('the proxy starts even if its name cannot be read or stored', async () => {
    writeFileSync(join(folder, 'torn'), '{"mem');
    for (const name of ['torn', 'missing/name'])
      assert.equal(await keepHostName('pg01', 'host', join(folder, name)), 'host');
  });
});
