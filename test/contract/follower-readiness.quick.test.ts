import assert from 'node:assert/strict';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { describeError } from '../../src/domain/errors.js';
import { siteText } from '../../src/operations/backup/site-record.js';
import { FollowerData } from '../../src/operations/follower/data.js';
import { requireReady } from '../../src/operations/follower/readiness.js';
import { SAVED_SETTINGS } from '../../src/operations/restore/data-settings.js';
import { BINARIES } from './binaries.js';
import { becomeServerUser, serverFolder } from './server-process.js';

becomeServerUser();

describe("the check of a follower's host", () => {
  const folder = serverFolder('readiness');
  after(() => folder.remove());
  const dataDirectory = join(folder.path, 'data');
  const host = {
    settingsFile: '/future/host.conf',
    settings: `ssl = on\nssl_cert_file = '/future/crt'\nssl_key_file = '/future/key'`,
    files: ['/future/crt', '/future/key'],
  };

  async function verdict(config: Record<string, string>, { main = '', altered = '', port = 0 } = {}) {
    const options = {
      member: 'far1',
      stateDirectory: folder.path,
      binDir: BINARIES,
      configFile: '',
      local: { timeout: 5_000 },
    };
    const data = await FollowerData.of(options as ServerOptions, {
      dataDirectory,
      location: '',
      system: '1',
      delay: 0,
    });
    mkdirSync(data.server.data, { recursive: true });
    const files = {
      'postgresql.conf': `include_if_exists '${host.settingsFile}'\n${main}`,
      [SAVED_SETTINGS]: altered,
      own: '',
    };
    for (const [name, text] of Object.entries(files)) writeFileSync(join(data.server.data, name), text);
    await data.files.saveSite(siteText({ rules: { 'pg_hba.conf': '', 'pg_ident.conf': '' }, config }));
    return requireReady(
      data,
      { ...host, ...(port > 0 && { port }) },
      'takeover',
      new AbortController().signal,
    ).then(() => 'ready', describeError);
  }

  it('names a missing file, library, locale or include', async () => {
    for (const name of [
      'ssl_ca_file',
      'ssl_crl_file',
      'ssl_cert_file',
      'shared_preload_libraries',
      'session_preload_libraries',
      'lc_time',
    ])
      assert.match(
        await verdict({ [name]: 'absent' }),
        new RegExp(`cannot become a cluster.*${name}.*absent`),
      );
    assert.match(await verdict({}, { main: `include '/absent.conf'` }), /absent\.conf/);
    assert.match(await verdict({}, { altered: `ssl_ca_file = 'absent'` }), /absent/);
  });

  it('names a folder for the socket and buffers that the takeover would not adapt', async () => {
    const socket = `unix_socket_directories = '/absent'`;
    assert.match(await verdict({}, { altered: socket }), /unix_socket_directories.*absent/);
    assert.equal(await verdict({ shared_buffers: '7TB' }, { main: socket }), 'ready');
    assert.match(
      await verdict({ huge_pages: 'on' }, { altered: 'shared_buffers = 7TB' }),
      /shared_buffers exceeds/,
    );
  });

  it("names PostgreSQL's port for as long as another server has it", async () => {
    const other = createServer((socket) => socket.destroy()).listen(0, '127.0.0.1');
    await once(other, 'listening');
    const { port } = other.address() as AddressInfo;
    const whileTaken = await verdict({}, { port }).finally(() => once(other.close(), 'close'));
    assert.match(whileTaken, new RegExp(`far1 cannot become a cluster.*port ${port}\\..*--postgres-port`));
    assert.equal(await verdict({}, { port }), 'ready');
  });

  it('accepts what is unused or overridden, and what will be there after the takeover', async () => {
    for (const ssl_ca_file of ['/future/crt', 'own', join(dataDirectory, 'own')])
      assert.equal(await verdict({ ssl_ca_file, shared_preload_libraries: 'plpgsql' }), 'ready');
    assert.equal(await verdict({ ssl: 'off', ssl_ca_file: 'absent', log_directory: '/absent/log' }), 'ready');
    assert.equal(await verdict({ ssl_ca_file: 'absent' }, { altered: `ssl_ca_file = ''` }), 'ready');
    assert.equal(await verdict({}, { main: `include 'own'\ninclude '${dataDirectory}/own'` }), 'ready');
  });
});
