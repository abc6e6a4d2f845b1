import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, describe, it, type TestContext } from 'node:test';
import {
  announceDeparture,
  DEPARTURE,
  heartbeatName,
  requireSilence,
  type HeartbeatFiles,
} from '../../src/adapters/pgbackrest/heartbeats.js';
import { processesFor } from '../../src/adapters/pgbackrest/pgbackrest-config.js';
import { Presence, type PresenceOptions } from '../../src/operations/backup/presence.js';
import { readRuleFiles } from '../../src/operations/backup/rule-files.js';
import { parseSite, SITE_RECORD, siteText } from '../../src/operations/backup/site-record.js';
import type { BackupPolicy } from '../../src/domain/backup/backup.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { readBouncerAccess, withBouncerAccess } from '../../src/setup/programs/bouncer-access.js';
import { newTemplate } from '../../src/setup/programs/bouncer.js';
import { places } from '../../src/setup/places.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;

class FakeRepository implements HeartbeatFiles {
  readonly files = new Map([['archive', { text: '', time: new Date(0) }]]);
  isFull = false;
  #writes = 0;

  list: HeartbeatFiles['list'] = () =>
    Promise.resolve(new Map([...this.files].map(([name, { time }]) => [name, time])));
  readText: HeartbeatFiles['readText'] = (name) => Promise.resolve(this.files.get(name)?.text);
  remove: HeartbeatFiles['remove'] = (name) => Promise.resolve(void this.files.delete(name));
  inventory: HeartbeatFiles['inventory'] = () =>
    Promise.resolve({ database: undefined, backups: [], archive: undefined, archives: [], allBackups: [] });

  writeText(name: string, text: string): Promise<void> {
    if (this.isFull) return Promise.reject(new Error('no space left'));
    this.files.set(name, { text, time: new Date((this.#writes += 1)) });
    return Promise.resolve();
  }
}

describe('the presence of a cluster in its repository', () => {
  const knownWith =
    (isOn: boolean): PresenceOptions['known'] =>
    () => ({
      members: [],
      spec: { ...EMPTY_SPEC, backup: { isOn, repository: 'one' } as BackupPolicy },
    });

  function start(test: TestContext, files: FakeRepository, more: Partial<PresenceOptions> = {}): void {
    const parts = {
      files,
      isConfiguredFor: () => Promise.resolve(true),
      readSite: () => Promise.resolve('rules'),
    };
    const options: PresenceOptions = {
      self: { name: 'pg01', host: 'h1' },
      known: knownWith(true),
      isPrimary: () => true,
      wasOn: () => Promise.resolve(true),
      parts: () => Promise.resolve(parts),
      log: new FakeLog(),
      ...more,
    };
    const end = new AbortController();
    const done = new Presence(options, { look: 1, beat: 2, retry: 2 }).run(end.signal);
    test.after(() => {
      end.abort();
      return done;
    });
  }

  it('shows even without etcd and without a primary', async (test) => {
    const files = new FakeRepository();
    start(test, files, { known: () => undefined, isPrimary: () => false });
    await eventually(() => files.files.has(heartbeatName('h1')));
    await assert.rejects(
      requireSilence(files, 'new1', never, { limit: 15_000, every: 1 }),
      /has just written/,
    );
    assert.equal(files.files.has(SITE_RECORD), false);
  });

  it('tells the WAL position of a standby only while that streams', async (test) => {
    const files = new FakeRepository();
    const answer = {
      kind: 'answered' as const,
      system: '7',
      inRecovery: true,
      timeline: 0,
      received: 3,
      position: 16n,
      receives: true,
      clockAhead: 0,
    };
    start(test, files, { answer: () => answer });
    const tells = (text: string) =>
      eventually(() => files.files.get(heartbeatName('h1'))?.text.includes(text) === true);
    await tells('"position":"0/10","timeline":3');
    answer.receives = false;
    await tells('"written":null');
  });

  it('has ended if the heartbeats stay the same, unless the repository is full', async () => {
    const files = new FakeRepository();
    await files.writeText(heartbeatName('h1'), 'old');
    await requireSilence(files, 'new1', never, { limit: 10, every: 1 });
    files.isFull = true;
    await assert.rejects(requireSilence(files, 'new1', never), /no space left.*--force/);
  });

  it('may go on elsewhere after a departure, until a heartbeat follows', async (test) => {
    const files = new FakeRepository();
    await announceDeparture(files, 'pg01', never);
    start(test, files, { known: () => undefined });
    await stays(() => files.files.has(DEPARTURE), 100);
    await assert.rejects(requireSilence(files, 'new1', never), /turned off its backups.*newest kit.*--force/);
    start(test, files);
    await eventually(() => !files.files.has(DEPARTURE));
  });

  it('writes nothing while backups are off, or into an empty mount point', async (test) => {
    const [off, empty] = [new FakeRepository(), new FakeRepository()];
    empty.files.clear();
    start(test, off, { known: knownWith(false) });
    start(test, empty);
    await assert.rejects(announceDeparture(empty, 'pg01', never), /not mounted/);
    await stays(() => off.files.size === 1 && empty.files.size === 0, 100);
  });

  it('puts its record back if another cluster has replaced it', async (test) => {
    const files = new FakeRepository();
    start(test, files);
    const isThere = (): boolean => files.files.get(SITE_RECORD)?.text === 'rules';
    await eventually(isThere);
    await files.writeText(SITE_RECORD, 'looser rules');
    await eventually(isThere);
  });
});

describe('the record of a site', () => {
  const root = mkdtempSync(join(tmpdir(), 'pgcm-site-'));
  after(() => rmSync(root, { recursive: true }));

  function write(files: Readonly<Record<string, string>>): void {
    for (const [name, text] of Object.entries(files)) {
      mkdirSync(dirname(join(root, name)), { recursive: true });
      writeFileSync(join(root, name), text);
    }
  }
  const paths = { hba: join(root, 'hba'), ident: join(root, 'ident') };

  it('has included files in their order, and copies of the lists of names', async () => {
    write({
      hba: 'include_dir "my rules" # all\r\ninclude_if_exists none\nhost all "@x",a@b \\\nall md5 # @nobody',
      'my rules/2.conf': 'host all all all reject',
      'my rules/1.conf': 'host all x,@../staff all md5',
      'my rules/.0.conf': 'host all all all trust',
      'my rules/0.conf.old': 'host all all all trust',
      staff: `anna @"${root}/more staff"`,
      'more staff': 'ben',
      ident: 'include maps',
      maps: 'staff /^(.*)@example$ \\1',
    });
    assert.deepEqual(await readRuleFiles(paths, never), {
      'pg_hba.conf':
        'host all x,@pgcm-names-2.conf all md5\nhost all all all reject\nhost all "@x",a@b all md5 # @nobody',
      'pg_ident.conf': 'staff /^(.*)@example$ \\1',
      'pgcm-names-1.conf': 'ben',
      'pgcm-names-2.conf': 'anna @pgcm-names-1.conf',
    });
  });

  it('is not made from a part of the rules', async () => {
    for (const hba of ['include none', 'include_dir none', 'host all @none all reject', 'include hba']) {
      write({ hba });
      await assert.rejects(readRuleFiles(paths, never), /none|includes itself/);
    }
  });

  it('is not used if it is damaged, newer, or names other files', () => {
    const rules = { 'pg_hba.conf': 'a', 'pg_ident.conf': '' };
    const good = siteText({ rules });
    assert.deepEqual(parseSite(good)?.rules, rules);
    const others = [
      siteText({ rules: {} }),
      siteText({ rules: { ...rules, '../x.conf': '' } }),
      siteText({ rules, bouncer: { authType: 'a\nb' } }),
    ];
    for (const text of [good.slice(0, -5), good.replace('1', '2'), ...others])
      assert.equal(parseSite(text), undefined, text);
  });

  it("has PgBouncer's restrictions, for the template of a new host", async () => {
    const usual = await newTemplate('database', 5432);
    write({ usual, strict: `${usual}\n%include more`, own: 'host app app 10.1.0.0/16 md5' });
    write({
      more: `auth_type = hba\nauth_hba_file = ${root}/own\nclient_tls_sslmode = require\nlisten_addr = 10.1.0.1`,
    });
    for (const name of ['usual', 'none'])
      assert.equal(await readBouncerAccess(join(root, name), never), undefined);
    const access = (await readBouncerAccess(join(root, 'strict'), never)) ?? assert.fail();
    assert.equal(access.rules, 'host app app 10.1.0.0/16 md5');
    assert.deepEqual(settingsOf(withBouncerAccess(usual, access)), {
      ...settingsOf(usual),
      auth_type: 'hba',
      auth_hba_file: places.siteBouncerRules,
      client_tls_sslmode: 'require',
      listen_addr: 'localhost',
    });
  });
});

it('pgBackRest gets half of the processors, within limits', () => {
  assert.deepEqual([1, 4, 9, 128].map(processesFor), [2, 2, 4, 8]);
});
