import assert from 'node:assert/strict';
import { chmodSync, mkdirSync, promises, readdirSync, readFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { StagedFile } from '../../src/adapters/pgbouncer/loading/staged-file.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { serverIdentity } from './server-process.js';
import { WaitingClients } from '../../src/util/tasks/waiting-clients.js';

for (const version of ['old', 'new'] as const) {
  describe(`a new route for the ${version} PgBouncer`, () => {
    let server: PgBouncerServer;
    let file: StagedFile;
    let folder: string;
    let stop: AbortController;
    let running: Promise<void>;
    let disk: 'works' | 'hangs' | 'fails';
    let waitingClients: WaitingClients;
    let lost: readonly { id: string; address: string }[];

    beforeEach(async () => {
      server = await startPgBouncer({ version, databases: 'app = host=127.0.0.1' });
      mkdirSync((folder = join(server.folder, 'run')));
      waitingClients = new WaitingClients();
      file = new StagedFile(server.iniFile, [server.bouncer.loader], {
        folder,
        timeout: 5_000,
        log: new FakeLog(),
        waitingClients,
        lostHosts: () => lost,
      });
      lost = [];
      stop = new AbortController();
      running = file.run(stop.signal);
      disk = 'works';
      const { open } = promises;
      mock.method(promises, 'open', async (...given: Parameters<typeof open>) => {
        await eventually(() => disk !== 'hangs');
        if (disk === 'fails') throw new Error('EIO');
        return open(...given);
      });
      syncBuiltinESMExports();
    });
    afterEach(async () => {
      disk = 'works';
      mock.restoreAll();
      syncBuiltinESMExports();
      stop.abort();
      await running;
      await server.kill();
      await server.stop();
    });

    const host = async (): Promise<unknown> => (await server.bouncer.databases(stop.signal))[0]?.host;
    const conffile = (): Promise<string> => server.bouncer.setting('conffile', stop.signal);
    async function routeTo(address: string): Promise<void> {
      await file.write(`[databases]\napp = host=${address}\n${server.settings}`);
      await server.bouncer.reload(stop.signal);
      assert.equal(await host(), address);
    }

    for (const fault of ['hangs', 'fails'] as const) {
      it(`takes effect while the disk ${fault}, and is saved afterwards`, async () => {
        disk = fault;
        await routeTo('127.0.0.2');
        await server.kill();
        await server.start();
        assert.equal(await host(), '127.0.0.1');
        await routeTo('127.0.0.3');
        await server.console('RELOAD');
        assert.equal(await host(), '127.0.0.3', "somebody else's RELOAD keeps the route");
        disk = 'works';
        await eventually(() => readdirSync(file.folder).length === 0);
        assert.equal(await conffile(), server.iniFile);
        assert.match(readFileSync(server.iniFile, 'utf8'), /host=127.0.0.3/);
      });
    }

    it('is saved later while clients are paused, but does not wait for the end of a long pause', async () => {
      const isSaved = (): boolean => readFileSync(server.iniFile, 'utf8').includes('host=127.0.0.2');
      waitingClients.see('a pause');
      const routing = routeTo('127.0.0.2');
      await delay(300);
      assert.equal(isSaved(), false);
      await routing;
      await eventually(isSaved);
    });

    it('takes effect only after it is saved, if it leaves a host that a recovery has declared lost', async () => {
      lost = [{ id: 'a', address: '127.0.0.1' }];
      await routeTo('127.0.0.1');
      await file.untilSaved(stop.signal);
      disk = 'hangs';
      const routing = routeTo('127.0.0.2');
      await stays(async () => (await host()) === '127.0.0.1', 300);
      disk = 'works';
      await routing;
      assert.match(readFileSync(server.iniFile, 'utf8'), /host=127.0.0.2/);
      // A new host may have the address of the lost one.
      disk = 'hangs';
      await routeTo('127.0.0.1');
      await routeTo('127.0.0.3');
    });

    it('goes through the disk if PgBouncer cannot read the copy', { skip: !serverIdentity() }, async () => {
      chmodSync(folder, 0o700);
      await routeTo('127.0.0.2');
      assert.equal(await conffile(), server.iniFile);
    });

    it('is in the file, and PgBouncer uses that again, when the proxy has stopped', async () => {
      await routeTo('127.0.0.2');
      stop.abort();
      await running;
      stop = new AbortController();
      assert.equal(await conffile(), server.iniFile);
      assert.match(readFileSync(server.iniFile, 'utf8'), /host=127.0.0.2/);
    });
  });
}
