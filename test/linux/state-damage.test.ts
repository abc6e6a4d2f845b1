import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { hostname, tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { keptCommits, lostCommits } from '../../src/adapters/etcd/stores/cluster/recovery-records.js';
import { readInheritance } from '../../src/adapters/postgres/data/inheritance.js';
import * as marks from '../../src/adapters/postgres/data/state-files.js';
import { finishExchange, wantedLayout } from '../../src/adapters/postgres/disk/exchange.js';
import { knownLayout } from '../../src/adapters/postgres/disk/known-layout.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { LastKnownFile } from '../../src/adapters/postgres/replication/last-known-file.js';
import { readSeenRecord, storeSeenRecord } from '../../src/adapters/postgres/replication/seen-record.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { configFileInUse } from '../../src/adapters/postgres/settings/moved-file.js';
import { shutdownNote } from '../../src/adapters/postgres/process/stopped-primary.js';
import { ownSlots } from '../../src/adapters/postgres/slots/slots.js';
import { HomeFile } from '../../src/daemons/identity/home.js';
import { readReceivers } from '../../src/daemons/supervise/notifications.js';
import { describeError } from '../../src/domain/errors.js';
import { silentLog, type Log } from '../../src/domain/log.js';
import { isHarmless } from '../../src/domain/replication/recovery.js';
import { FollowerFiles } from '../../src/operations/follower/files.js';
import { readEtcdCopy } from '../../src/operations/recovery/etcd-copy.js';
import { storedMembers } from '../../src/operations/recovery/etcd-members.js';
import { storedLostCommits } from '../../src/operations/recovery/installed.js';
import { Notices, signNotice } from '../../src/operations/recovery/notices.js';
import { ownWal } from '../../src/operations/recovery/own-wal.js';
import { ClusterRecoveryWatch } from '../../src/operations/recovery/recovery-watch.js';
import { RoleNotes } from '../../src/operations/restore/logins/role-notes.js';
import { readCloneSource } from '../../src/operations/restore/refresh.js';
import { firstHostName } from '../../src/setup/host-name.js';
import { storedHostId } from '../../src/util/files/host-id.js';
import { damageMeanings, type StateFile } from '../../src/util/files/state-damage.js';
import { requireKnownFormat } from '../../src/util/files/state-format.js';
import { requireVolume } from '../../src/adapters/postgres/disk/volume.js';

const { signal } = new AbortController();
const folder = mkdtempSync(join(tmpdir(), 'pgcm-state-'));
const options = {
  member: 'pg01',
  stateDirectory: folder,
  dataDirectory: join(folder, 'main'),
  local: { timeout: 60_000 },
} as ServerOptions;
const follower = new FollowerFiles(folder);
const boot = readFileSync('/proc/sys/kernel/random/boot_id', 'utf8');
const none = { name: 'pg01', count: 0, first: undefined, last: undefined, doubt: '' };
const notice = {
  count: 1,
  at: new Date().toISOString(),
  by: { name: 'pg01', host: 'a' },
  etcd: '',
  replaced: [],
  lost: [],
};

const damages = {
  empty: () => '',
  cut: (text) => text.slice(0, text.length / 2),
  zeroed: (text) => Buffer.alloc(text.length),
  garbage: (text) => Buffer.from(text).map((_, at) => 151 * at + 200),
} satisfies Record<string, (text: string) => string | Uint8Array>;

interface Row {
  readonly sound: string | object;
  /** Reads the file as the product does. */
  readonly read: (file: string) => Promise<unknown>;
  /** What `read` makes of the cautious content. */
  readonly assumed?: unknown;
  /** The damages that count as a missing file, although others are an error. */
  readonly missing?: readonly (keyof typeof damages)[];
}

const rows: Record<StateFile, Row> = {
  format: { sound: '2', read: () => requireKnownFormat(folder), missing: ['empty', 'cut', 'zeroed'] },
  'host-name.json': { sound: { member: 'pg01', host: 'old' }, read: (file) => firstHostName('pg01', 'new', file) },
  'home.json': { sound: { name: 'pg01', address: '127.0.0.1', local: ['127.0.0.1'], boot }, read: homeIn },
  highest: { sound: '7001 3 12\n', read: () => readSeenRecord(folder), missing: ['empty'] },
  'last-known': { sound: { system: '7', counter: 1, highest: 1, entitled: [], maintenance: true }, read: () => new LastKnownFile(folder, 60_000).read(signal) },
  order: { sound: 'an-order\n', read: () => marks.lastOrder(options) },
  data: { sound: '6001\n', read: lostSystem, assumed: '7001' },
  volume: { sound: `${folder}\n`, read: () => requireVolume(options) },
  new: { sound: '7001\n', read: () => marks.isNew(options, '7001') },
  unfinished: { sound: 'copy\n', read: () => marks.unfinishedWork(options), assumed: 'unknown' },
  postmaster: { sound: `7 100 ${boot}`, read: () => marks.isRemembered(options, { pid: 7, started: '100' }) },
  'proven-run': { sound: `${boot}7 100`, read: () => ownWal(options).provenRun.read() },
  shutdown: { sound: `${boot}3 512`, read: () => shutdownNote(options).read() },
  slots: { sound: 'pg02\npg03\npg04\n', read: () => ownSlots(options) },
  'moved-from': { sound: `${folder}/gone.conf`, read: () => Promise.resolve(configFileInUse(`${folder}/gone.conf`, folder)), assumed: '' },
  'layout.json': { sound: [['pg_wal', folder]], read: () => wantedLayout(options) },
  'disks.json': { sound: { version: '15', parts: [], isOwed: true }, read: () => knownLayout(options) },
  'exchange.json': { sound: '{}\n', read: () => finishExchange(options).then(() => marks.unfinishedWork(options)) },
  'inheritance.json': { sound: { isClone: true }, read: () => readInheritance(options) },
  'clone-source.json': { sound: { repository: { id: 'r', options: {}, authority: '' }, policy: { keep: '1' } }, read: readCloneSource },
  'role-notes.json': { sound: { data: 'a', lastCommitAt: '2030-01-01T00:00:00.000Z', differences: [] }, read: () => new RoleNotes(options, 'a').read() },
  upgrade: { sound: 'preparing\n', read: () => marks.upgradeMark(options), assumed: 'converting' },
  'recovery.json': { sound: signNotice(notice, undefined), read: noticeOrWarning },
  'members.json': { sound: ['pg02:8080'], read: askedMembers },
  'etcd-members.json': { sound: ['https://pg02:2379'], read: storedMembers },
  'etcd-copy.json': { sound: { cluster: '1', members: [], apps: [], keys: [] }, read: readEtcdCopy },
  'lost-commits.json': { sound: lostCommits.stored(none), read: () => storedLostCommits(folder, 'pg01').then((found) => found && isHarmless(found)), assumed: false },
  'kept-commits.json': { sound: keptCommits.stored({ ...none, isGivenUp: true }), read: async () => (await ownWal(options).kept.read())?.isGivenUp, assumed: false },
  'known-past.json': { sound: { system: '7', timeline: 2, adoptions: [] }, read: () => ownWal(options).past.read() },
  'notify.json': { sound: { id: '1', webhook: '', heartbeat: '' }, read: readReceivers },
  'follower/record.json': { sound: { pgcm_follower: 1, dataDirectory: '/data', location: '/backups', system: '7', delay: 0 }, read: () => follower.record() },
  'follower/released': { sound: '00000002000000000000000A 000000010000000000000008 000000010000000000000009\n', read: () => follower.released() },
  'follower/pause.json': { sound: { position: '0/3000148' }, read: () => follower.pause(), assumed: 0n },
  'follower/report.json': { sound: { at: 1, problems: [] }, read: () => follower.report() },
  'follower/site.json': { sound: { pgcm_site: 1 }, read: () => follower.site(), assumed: '' },
}; // oxfmt-ignore

function homeIn(file: string): Promise<unknown> {
  const machine = {
    boot: () => Promise.resolve(boot),
    has: () => Promise.resolve(false),
    addresses: () => [],
  };
  return new HomeFile(file, machine).elsewhere('', () => Promise.resolve(true));
}

async function lostSystem(): Promise<unknown> {
  await storeSeenRecord(folder, { system: '7001', timeline: 1, counter: 1 });
  return (await marks.lostData(options))?.systemIdentifier;
}

async function noticeOrWarning(file: string): Promise<unknown> {
  let warning: unknown;
  const log: Log = { ...silentLog, warn: (_, fields) => (warning = fields?.['error']) };
  const { signed } = await Notices.open({ files: [file], authorities: undefined, log });
  return warning ?? signed;
}

async function askedMembers(file: string): Promise<unknown> {
  const asked: string[] = [];
  const ask = (api: string): Promise<boolean> => Promise.resolve(asked.push(api) > 0);
  const notices = await Notices.open({ files: [], authorities: undefined, log: silentLog });
  await (await ClusterRecoveryWatch.open({ notices, peers: () => [], file, ask, tell: ask })).hearOut(signal);
  return asked;
}

describe('a damaged state file', () => {
  beforeEach(() => mkdirSync(follower.folder, { recursive: true }));
  afterEach(() => rmSync(folder, { recursive: true }));

  for (const [name, { sound, read, assumed, missing = [] }] of Object.entries(rows))
    it(`${name} means what it declares`, async () => {
      const [file, meaning] = [join(folder, name), damageMeanings[name as StateFile]];
      const text = typeof sound === 'string' ? sound : JSON.stringify(sound);
      const readWith = (content: string | Uint8Array): Promise<unknown> => {
        writeFileSync(file, content);
        return read(file).catch(describeError);
      };
      const absent = await read(file);
      for (const [kind, damage] of Object.entries(damages)) {
        const found = await readWith(damage(text));
        assert.ok(existsSync(file), kind);
        if ('absent' in meaning || missing.some((one) => one === kind)) assert.deepEqual(found, absent, kind);
        else if ('assumed' in meaning) assert.deepEqual(found, assumed ?? assert.fail(), kind);
        else {
          const error = String(found).replace(/: it contains .* instead of [^.]*/, '');
          assert.equal(error, `${file} on ${hostname()} is damaged. ${meaning.error.replace('FILE', file)}`);
        }
      }
      const whole = await readWith(text);
      assert.notDeepEqual(whole, absent);
      assert.doesNotMatch(String(whole), /is damaged/);
    });

  it('host may have any text, as in earlier releases', async () => {
    writeFileSync(join(folder, 'host'), 'rack 4, slot 2\r\n');
    assert.equal(await storedHostId(folder), 'rack 4, slot 2');
  });

  it('unfinished leaves open whether the data has commits, unless there is no data', async () => {
    const server = new PostgresServer(options, silentLog);
    writeFileSync(join(folder, 'unfinished'), 'refused r');
    assert.deepEqual(await server.look(signal), { kind: 'unfinished', isIntact: false });
    mkdirSync(options.dataDirectory);
    writeFileSync(join(options.dataDirectory, 'PG_VERSION'), '15\n');
    assert.deepEqual(await server.look(signal), { kind: 'unfinished', isIntact: true });
  });
});
