import assert from 'node:assert/strict';
import { chmodSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import type { Client } from 'pg';
import { events } from '../../src/domain/events.js';
import { PgBouncerIni } from '../../src/adapters/pgbouncer/pgbouncer-ini.js';
import { compileTemplate } from '../../src/adapters/templates/template.js';
import { RouteApplier } from '../../src/proxy/routing/route-applier.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { FakeLog } from '../fakes/log.js';
import { FakeRoutes } from '../fakes/routes.js';
import { FakeViews } from '../fakes/views.js';
import { eventually, stays } from '../support/eventually.js';
import { startPgBouncer, type PgBouncerServer } from './pgbouncer-server.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';

const FIRST = '127.0.0.1';
const SECOND = '127.0.0.2';
const soon = (): AbortSignal => AbortSignal.timeout(20_000);

/** The route is the address of the primary, as published in etcd. */
describe('the proxy with a real PgBouncer', () => {
  let postgres: PostgresServer;
  let server: PgBouncerServer;
  let routes: FakeRoutes;
  let views: FakeViews;
  let log: FakeLog;
  let proxy: RouteApplier;
  let templateFile: string;
  let stop: AbortController;
  let running: Promise<void>;

  const ini = (): string => readFileSync(server.iniFile, 'utf8');
  const reloads = (): number => server.log().split('RELOAD command issued').length - 1;
  const writeTemplate = (databases = `app = host={{.Host}} port=${postgres.port} dbname=postgres`): void => {
    writeFileSync(templateFile, `[databases]\n${databases}\n${server.settings}`);
  };
  const applied = (address: string): Promise<void> =>
    eventually(() => proxy.state.kind === 'applied' && proxy.state.route.address === address);
  const start = async (): Promise<void> => {
    const config = await PgBouncerIni.open(
      { configFile: server.iniFile, templateFile, timeout: 10_000 },
      soon(),
    );
    const { bouncer } = server;
    const options = { routes, bouncers: [bouncer], config, views, log };
    proxy = new RouteApplier({ ...options, retryInterval: 5_000, lookInterval: 50 });
    running = proxy.run(stop.signal);
  };
  const whereIs = async (client: Client): Promise<unknown> =>
    (await client.query<{ host: string }>('SELECT host(inet_server_addr()) AS host')).rows[0]?.host;

  before(async () => {
    postgres = await startPostgres({ addresses: [FIRST, SECOND] });
  });
  after(() => postgres.stop());

  beforeEach(async () => {
    // Until the proxy knows the address of the primary, pgbouncer.ini has no databases.
    server = await startPgBouncer({ databases: '' });
    templateFile = join(server.folder, 'template');
    writeTemplate();
    routes = new FakeRoutes();
    views = new FakeViews();
    log = new FakeLog();
    stop = new AbortController();
    running = Promise.resolve();
  });
  afterEach(async () => {
    stop.abort();
    await running;
    await server.stop();
  });

  it('connects clients to the primary that the route names, and moves paused clients to a new primary without errors', async () => {
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    const clients = await Promise.all([1, 2, 3].map(() => server.connect('app')));
    for (const client of clients) assert.equal(await whereIs(client), FIRST);
    await server.bouncer.pause('all', soon());
    const waiting = clients.map(whereIs);
    routes.put(SECOND);
    await applied(SECOND);
    await server.bouncer.resume(soon());
    assert.deepEqual(await Promise.all(waiting), [SECOND, SECOND, SECOND]);
    await Promise.all(clients.map((client) => client.end()));
    assert.equal(reloads(), 2);
    assert.deepEqual(
      log.of(events.pgbouncerReload).map(({ host }) => host),
      [FIRST, SECOND],
    );
  });

  it('keeps the owner and the mode of pgbouncer.ini, and copies special characters from the template verbatim', async () => {
    const secret = `password='a&b<c>"d'`;
    writeTemplate(`app = host={{.Host}} port=${postgres.port} dbname=postgres user=postgres ${secret}`);
    chmodSync(server.iniFile, 0o600);
    const before = statSync(server.iniFile);
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    const after = statSync(server.iniFile);
    assert.notEqual(after.ino, before.ino);
    assert.deepEqual([after.uid, after.gid, after.mode], [before.uid, before.gid, before.mode]);
    assert.equal(ini(), readFileSync(templateFile, 'utf8').replace('{{.Host}}', FIRST));
  });

  it('ignores an invalid route: pgbouncer.ini does not change, and there is no RELOAD', async () => {
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    const [file, told] = [ini(), reloads()];
    const inode = statSync(server.iniFile).ino;
    routes.putBad('"0.0.0.0" is not a usable address');
    routes.remove();
    await stays(() => ini() === file && statSync(server.iniFile).ino === inode && reloads() === told, 200);
    assert.equal(log.of(events.routeRefused).length, 1);
  });

  it('starts while PgBouncer is down, and applies the route when PgBouncer is back', async () => {
    await server.kill();
    routes.put(FIRST);
    await start();
    await eventually(() => proxy.state.kind === 'failing' && proxy.state.attempt > 1);
    assert.match(ini(), /host=127\.0\.0\.1/);
    assert.match(
      String(log.of(events.pgbouncerError)[0]?.['error']),
      /check that this PgBouncer runs, .* unix_socket_dir/,
    );
    await server.start();
    await applied(FIRST);
    assert.equal(log.of(events.pgbouncerError).length, 1);
  });

  it('sends no RELOAD after PgBouncer restarts, because PgBouncer reads pgbouncer.ini at startup', async () => {
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    const told = reloads();
    await server.kill();
    await eventually(() => proxy.state.kind === 'failing');
    await server.start();
    await applied(FIRST);
    assert.equal(reloads(), told);
  });

  it('changes pgbouncer.ini while PgBouncer is frozen, and verifies the route once PgBouncer responds again', async () => {
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    server.signal('SIGSTOP');
    routes.put(SECOND);
    await eventually(() => ini().includes(`host=${SECOND}`));
    assert.notEqual(proxy.state.kind, 'applied');
    server.signal('SIGCONT');
    await applied(SECOND);
    assert.equal((await server.bouncer.databases(soon()))[0]?.host, SECOND);
  });

  it('reports a route as applied only when PgBouncer really uses the route', async () => {
    writeTemplate('not an entry\napp = host={{.Host}}');
    routes.put(FIRST);
    await start();
    await eventually(() => proxy.state.kind === 'failing');
    assert.match(
      String(log.of(events.pgbouncerError)[0]?.['error']),
      /did not switch to the primary .* after RELOAD: it has no database app/,
    );
    assert.equal(log.of(events.routeApplied).length, 0);
    writeTemplate();
    await applied(FIRST);
  });

  it('points a wildcard entry (*) in [databases] to the new primary', async () => {
    writeTemplate(`* = host={{.Host}} port=${postgres.port}`);
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    const client = await server.connect('postgres');
    assert.equal(await whereIs(client), FIRST);
    routes.put(SECOND);
    await applied(SECOND);
    await eventually(async () => (await whereIs(client)) === SECOND);
    await client.end();
  });

  it('continues with the old template if the new template is invalid', async () => {
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    writeTemplate('app = host={{.Hots}}');
    routes.put(SECOND);
    await applied(SECOND);
    assert.match(ini(), /app = host=127\.0\.0\.2/);
    assert.match(
      String(log.of(events.templateError)[0]?.['error']),
      /template:2:15: there is no name "Hots" here/,
    );
  });

  it('works with the template that pgcm ships', async () => {
    const shipped = readFileSync(packageFile('templates', 'pgbouncer.ini.template'), 'utf8');
    const own = server.settings.matchAll(
      /^(listen_addr|listen_port|unix_socket_dir|logfile|pidfile|auth_type|auth_file) = .*$/gm,
    );
    let adapted = shipped.replace(
      /^app = .*$/m,
      `app = host={{.Host}} port=${postgres.port} dbname=postgres`,
    );
    for (const [line, name] of own) adapted = adapted.replace(new RegExp(`^${name ?? ''} = .*$`, 'm'), line);
    writeFileSync(templateFile, adapted);
    compileTemplate(shipped, 'shipped');
    routes.put(FIRST);
    await start();
    await applied(FIRST);
    await server.kill();
    await server.start();
    await applied(FIRST);
    const client = await server.connect('app');
    assert.equal(await whereIs(client), FIRST);
    await client.end();
    for (const [name, value] of Object.entries({
      pool_mode: 'transaction',
      server_login_retry: '0.1',
      tcp_keepidle: '5',
      query_wait_timeout: '120',
    })) {
      assert.equal(await server.bouncer.setting(name, soon()), value);
    }
    assert.doesNotMatch(server.log(), /ERROR|WARNING/);
  });
});
