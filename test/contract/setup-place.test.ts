import assert from 'node:assert/strict';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { createServer, type AddressInfo } from 'node:net';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { chosenPlace, requireStoredChoices } from '../../src/cli/setup/chosen-place.js';
import { loadConfig } from '../../src/config/load.js';
import type { OptionName } from '../../src/config/options.js';
import { silentLog } from '../../src/domain/log.js';
import { newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { correctionSteps, keepFinishedHost } from '../../src/setup/init/correction.js';
import { describePlace, firstPlace } from '../../src/setup/init/first-place.js';
import { secretsFor } from '../../src/setup/init/first-secrets.js';
import type { ChosenPlace, InitOptions } from '../../src/setup/init/init-options.js';
import { places } from '../../src/setup/places.js';
import {
  clientUrl,
  databaseHostConfig,
  etcdAccess,
  withServerPort,
} from '../../src/setup/programs/configuration.js';
import { prepareDataFolder, requireDataFolder } from '../../src/setup/programs/data-place.js';
import { System, type Access, type SystemRunOptions } from '../../src/setup/system.js';
import { newTemplate } from '../../src/setup/programs/bouncer.js';

const { signal } = new AbortController();
const host = { name: 'pg01', address: '10.0.0.1' };
let folder: string;
let system: FolderSystem;
let port: number;
let warnings: string;
const warn = (text: string): void => void (warnings += text);

const inFolder = (path: string): string => (/^\/(etc|var)\//.test(path) ? folder + path : path);

/** Has its /etc and /var in a folder, and no systemd. */
class FolderSystem extends System {
  isFinished = false;
  override read = (path: string) => super.read(inFolder(path));
  override exists = (path: string) => super.exists(inFolder(path));
  override removeFile = (path: string) => super.removeFile(inFolder(path));
  override move = (from: string, to: string) => super.move(inFolder(from), inFolder(to));
  override write = (path: string, text: string | Buffer, access: Access = { owner: '0:0', mode: 0o644 }) =>
    super.write(inFolder(path), text, access);
  override run = (program: string, args: readonly string[], options?: SystemRunOptions) =>
    program === 'systemctl' ? Promise.resolve('') : super.run(program, args.map(inFolder), options);
  override succeeds = (program: string, args: readonly string[], options?: SystemRunOptions) =>
    program === 'systemctl'
      ? Promise.resolve(this.isFinished)
      : super.succeeds(program, args.map(inFolder), options);
}

beforeEach(async () => {
  // pgcm refuses data in /tmp.
  folder = mkdtempSync('/srv/pgcm-test-');
  chmodSync(folder, 0o755);
  warnings = '';
  system = new FolderSystem(signal);
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  ({ port } = server.address() as AddressInfo);
  await once(server.close(), 'close');
});
afterEach(() => rmSync(folder, { recursive: true }));

const given = (chosen: ChosenPlace = {}): InitOptions => ({
  host,
  system,
  signal,
  log: silentLog,
  externalEtcd: undefined,
  chosen,
  warn,
});
const placeIn = (dataDirectory: string) => firstPlace(given({ dataDirectory, port }), '17');

describe('a chosen data directory', () => {
  it('is refused on a mount point with lost+found, and the advised path works', async () => {
    mkdirSync(`${folder}/lost+found`, 0o700);
    const [, advised = ''] =
      /lost\+found.*--postgres-data-dir (\S+)/.exec(await placeIn(folder).then(() => '', String)) ?? [];
    await prepareDataFolder(system, await placeIn(advised));
    await prepareDataFolder(system, await placeIn(advised));
    assert.equal(
      await system.run('stat', ['-c', '%U %a', folder, `${folder}/pgcm`, advised]),
      'root 755\npostgres 755\npostgres 700',
    );
  });

  it('is refused where PostgreSQL could not run, or its data would not last', async () => {
    symlinkSync('/home', `${folder}/link`);
    mkdirSync(`${folder}/closed`, 0o700);
    await system.write(
      '/etc/fstab',
      `# none ${folder} ext4\nUUID=1 / ext4 defaults\nUUID=2\t${folder}/disk/ xfs nofail\n`,
    );
    for (const [path, why] of [
      ['/tmp/data', /deletes files in \/tmp/],
      ['/var/lib/pgcm/data', /pgcm deletes/],
      [`${folder}/a b`, /letters, digits/],
      [`${folder}/link/data`, /cannot write to \/home/],
      [`${folder}/closed/data`, /cannot enter/],
      [`${folder}/etc`, /other files/],
      [`${folder}/etc/fstab/data`, /not a directory/],
      [`${folder}/disk/data`, /disk from \/etc\/fstab is not mounted/],
    ] as const)
      await assert.rejects(placeIn(path), why);
    await placeIn(`${folder}/disk2/data`);
  });

  it('is on the root disk of a joining host only if the first host has it there too', async () => {
    const place = { dataDirectory: '/pgcm-no-such-volume/data', configFile: '', port };
    await requireDataFolder(given(), { ...place, volume: '/' }, 'join');
    await assert.rejects(
      requireDataFolder(given(), { ...place, volume: '/pgcm-no-such-volume' }, 'join'),
      /root disk/,
    );
  });

  it('is remembered by a follower, and cannot change', async () => {
    const place = await placeIn(`${folder}/data`);
    await system.write(places.follower, '');
    await system.write(places.followerChoice, JSON.stringify(place));
    assert.deepEqual(await firstPlace(given(), '17'), place);
    await assert.rejects(placeIn(`${folder}/other`), /is a follower.*pgcm leave/);
  });
});

it('without a chosen directory, a missing volume is refused too', async () => {
  const place = { dataDirectory: `${folder}/disk/17/pgcm`, configFile: '', port };
  const check = () => requireDataFolder(given(), place, 'init', folder);
  await check();
  assert.equal(warnings, '');
  await system.write('/etc/fstab', `UUID=2 ${folder}/disk xfs nofail\n`);
  for (const command of ['init', 'join'] as const)
    await assert.rejects(
      requireDataFolder(given(), place, command, folder),
      /disk from \/etc\/fstab is not mounted/,
    );
  await system.write('/etc/fstab', '');
  writeFileSync(`${folder}/volume`, `${folder}/disk\n`);
  await check();
  await system.write(places.follower, '');
  await assert.rejects(check(), /puts no data.*disk is not mounted/);
});

describe('the options of pgcm init', () => {
  type Flags = Partial<Record<OptionName, string>>;
  const file = (): string => `${folder}/config.toml`;
  const contextOf = async (text: string, typed: Flags = {}, env = {}) => {
    writeFileSync(file(), text);
    const flags = new Map(
      Object.entries({ ...typed, 'config-file': file() }).map(([name, value]) => [
        name as OptionName,
        [value],
      ]),
    );
    const { config } = await loadConfig({ command: 'init', flags, env, problems: [], signal });
    return { config, flags: new Set(flags.keys()), signal, stderr: { isTerminal: false, write: warn } };
  };
  const choice = async (...args: Parameters<typeof contextOf>) =>
    chosenPlace(await contextOf(...args), system, file());

  it('choose no place in the environment or another file', async () => {
    assert.deepEqual(await choice('', {}, { PGCM_POSTGRES_PORT: '6432' }), { port: undefined });
    const other = await contextOf('postgres-data-dir = "/srv/old"');
    assert.deepEqual(await chosenPlace(other, system, `${folder}/none`), { port: undefined });
    assert.match(warnings, /only from --postgres-port.*only from --postgres-data-dir/s);
  });

  it('choose a place in config.toml, unless there is data', async () => {
    const text = 'postgres-data-dir = "/srv/old/"\npostgres-port = 5433';
    assert.deepEqual(await choice(text), { dataDirectory: '/srv/old', port: 5433, isFromFile: true });
    assert.deepEqual(await choice(text, { existing: '/srv/old' }), { port: undefined });
    await system.write(places.follower, '');
    assert.deepEqual(await choice(text), { port: undefined });
    assert.equal(warnings, '');
  });

  it('may name an unfit path only in config.toml', async () => {
    const [path, free] = [`${folder}/a b`, `postgres-port = ${port}\n`];
    const place = await firstPlace(given(await choice(`${free}postgres-data-dir = "${path}"`)), '17');
    assert.deepEqual(place, { dataDirectory: path, configFile: '', port });
    assert.match(warnings, /letters, digits/);
    await assert.rejects(
      firstPlace(given(await choice(free, { 'postgres-data-dir': path })), '17'),
      /letters, digits/,
    );
  });

  it('can only be repeated in a refresh', async () => {
    const place = { dataDirectory: '/srv/old', configFile: '', port: 5433 };
    const refresh = async (flags: Flags) =>
      requireStoredChoices(
        await contextOf('client-tls-cert = "/a"\nclient-tls-key = "/b"', flags),
        system,
        place,
        file(),
      );
    const same = {
      'postgres-data-dir': '/srv/old',
      'postgres-port': '5433',
      'client-tls-cert': '/a',
      'client-tls-key': '/b',
    };
    await refresh({});
    await refresh(same);
    for (const [name, value] of Object.entries(same))
      await assert.rejects(refresh({ ...same, [name]: `${value}1` }), new RegExp(`Leave out --${name}`));
  });
});

it('a chosen port must be free, also later', async (t) => {
  const server = createServer().listen(port, '127.0.0.1');
  t.after(() => server.close());
  await once(server, 'listening');
  await assert.rejects(placeIn(`${folder}/data`), /already uses the port/);
  for (const unfit of [543, 6432, 8632])
    await assert.rejects(firstPlace(given({ port: unfit }), '17'), /cannot have the port/);
});

it("PgBouncer's template from an earlier cluster gets the new port", async () => {
  const own = 'billing = host=10.0.0.9 port=5432\nother = host={{.Host}} port=5440\n';
  assert.equal(
    withServerPort(own + (await newTemplate('app', 5432)), 5433),
    own + (await newTemplate('app', 5433)),
  );
});

it("a template that leads to the primary's PgBouncer keeps that port", async () => {
  const chained = await newTemplate('app', 6432);
  assert.equal(withServerPort(chained, 5432), chained);
});

it('a restore names the values of the kit that it drops unasked', async () => {
  const secrets = newSecrets('17', { dataDirectory: '/srv/old', configFile: '', port: 5433 });
  const backup = { kit: '', secrets, isClone: false, endsEarly: false, flags: [] };
  const place = await placeIn(`${folder}/data`);
  const said = (chosen: ChosenPlace) => describePlace({ ...given(chosen), backup }, place);
  assert.match(await said({}), /add: --postgres-data-dir \/srv\/old --postgres-port 5433\n/);
  assert.doesNotMatch(await said(place), /kit/);
});

describe('a second run with other values', () => {
  const wrong = { name: 'pg1', address: 'pg01' };
  const earlier = { dataDirectory: '/var/lib/postgresql/17/pgcm', configFile: '', port: 5432 };
  const file = (): string => `${folder}/config.toml`;
  const configOf = (one: typeof host, place: typeof earlier): string =>
    `${databaseHostConfig(one, place, etcdAccess([clientUrl(one.address)]))}# The site's own line\n`;
  beforeEach(async () => {
    writeFileSync(file(), configOf(wrong, earlier));
    await system.write(places.secrets, JSON.stringify(newSecrets('17', earlier)));
    await system.write(places.etcdSettings, 'ETCD_INITIAL_CLUSTER=pg1=https://pg01:2380\n');
    await system.write(`${places.etcdData}/member/wal`, '');
  });

  it('gets the configuration of a first run, and a new etcd', async () => {
    const chosen = { dataDirectory: `${folder}/data`, port };
    const { place } = await secretsFor(given(chosen), undefined);
    for (const step of await correctionSteps(given(), 'init', place, file())) await step.run(() => undefined);
    assert.equal(readFileSync(file(), 'utf8'), configOf(host, { ...earlier, ...chosen }));
    for (const path of [places.etcdSettings, `${places.etcdData}/member`])
      assert.equal(await system.exists(path), false);
    assert.deepEqual(await correctionSteps(given(), 'init', place, file()), []);
  });

  it('leaves an etcd with other members alone', async () => {
    await system.write(places.etcdSettings, 'ETCD_INITIAL_CLUSTER=a=https://a:2380,pg1=https://pg01:2380\n');
    await assert.rejects(correctionSteps(given(), 'init', undefined, file()), { code: 'refused' });
    for (const step of await correctionSteps(given(), 'join', undefined, file()))
      await step.run(() => undefined);
    assert.match(readFileSync(file(), 'utf8'), /^member-address = "10\.0\.0\.1"/m);
    assert.ok(await system.exists(`${places.etcdData}/member`));
  });

  for (const sign of [places.hostId, `${earlier.dataDirectory}/PG_VERSION`])
    it(`says how to start again once there is ${sign}`, async () => {
      await system.write(sign, '');
      await assert.rejects(
        correctionSteps(given(), 'init', undefined, file()),
        /--member-address pg01.*pgcm leave/,
      );
      await assert.rejects(secretsFor(given({ port }), undefined), /port 5432.*pgcm leave/);
      assert.deepEqual((await secretsFor(given(earlier), undefined)).place, earlier);
    });

  it('only warns on a finished host', async () => {
    assert.deepEqual(await keepFinishedHost(system, host, signal, file()), { host, warning: '' });
    system.isFinished = true;
    assert.deepEqual((await keepFinishedHost(system, host, signal, file())).host, wrong);
  });
});
