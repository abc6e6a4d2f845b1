// Files as a release has written them. Never edit these texts.
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, realpath, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Readable } from 'node:stream';
import { describe, it, type TestContext } from 'node:test';
import { readInheritance } from '../../src/adapters/postgres/data/inheritance.js';
import { kitText, readKit } from '../../src/cli/backup/kit.js';
import { parseSite, siteText } from '../../src/operations/backup/site-record.js';
import { readEtcdCopy } from '../../src/operations/recovery/etcd-copy.js';
import { readKeys } from '../../src/operations/recovery/plan.js';
import { requireVolume } from '../../src/adapters/postgres/disk/volume.js';
import { readCloneSource } from '../../src/operations/restore/refresh.js';
import { choiceOfFollower } from '../../src/setup/init/follower.js';
import { places } from '../../src/setup/places.js';
import type { System } from '../../src/setup/system.js';
import { requireNoSuccessor } from '../../src/operations/backup/successor.js';
import { SalvageReader } from '../../src/operations/get-back/salvage-file.js';
import { FollowerFiles } from '../../src/operations/follower/files.js';

async function stateWith(t: TestContext, name: string, text: (state: string) => string): Promise<string> {
  const state = await realpath(await mkdtemp(join(tmpdir(), 'pgcm-released-')));
  t.after(() => rm(state, { recursive: true }));
  await writeFile(join(state, name), text(state));
  return state;
}

describe('the file of pgcm salvage --save', () => {
  it('opens whole in format 1', async () => {
    const header =
      '{"format":"pgcm-salvage-1","database":"shop","encoding":"UTF8","tables":[{"schema":"public","local":"orders","owner":"shop","bytes":8192,"columns":[{"name":"id","type":"integer"}]}]}';
    const file = new SalvageReader(
      Readable.from([Buffer.from(`${header}\n1\n2\n\\. 2 4 2662510020\n`)]),
      'rows',
    );
    assert.deepEqual(await file.header(), JSON.parse(header));
    assert.equal(Buffer.concat(await Array.fromAsync(file.rows())).toString(), '1\n2\n');
  });
});

describe('the files of release 07611097', () => {
  it("a follower's record of format 1 opens", async (t) => {
    const state = await mkdtemp(join(tmpdir(), 'pgcm-released-'));
    t.after(() => rm(state, { recursive: true }));
    await mkdir(join(state, 'follower'));
    await writeFile(
      join(state, 'follower/record.json'),
      '{"dataDirectory":"/srv/data","location":"/mnt/backups","system":"7431","delay":3600000,"pgcm_follower":1}',
    );
    const { dataDirectory, location, system, delay } =
      (await new FollowerFiles(state).record()) ?? assert.fail();
    assert.deepEqual(
      [dataDirectory, location, system, delay],
      ['/srv/data', '/mnt/backups', '7431', 3_600_000],
    );
  });

  it("a successor's record of format 1 stops the backups of the old cluster only", async ({ signal }) => {
    const text =
      '{"pgcm_successor":1,"member":"far1","system":"7431","timeline":17,"at":"2026-12-30T10:00:00.000Z"}\n';
    const files = {
      readText: (name: string) => Promise.resolve(name === 'pgcm-successor.json' ? text : undefined),
    };
    await assert.rejects(
      requireNoSuccessor(files, { system: '7431', timeline: 1 }, signal),
      /far1 replaced this cluster/,
    );
    await requireNoSuccessor(files, { system: '7431', timeline: 17 }, signal);
  });
});

describe('the files of release 6dff7cde', () => {
  it('`volume` keeps new data off the disk under a missing volume', async (t) => {
    const stateDirectory = await stateWith(t, 'volume', (state) => `${state}/disk\n`);
    const dataDirectory = join(stateDirectory, 'disk/data');
    await assert.rejects(
      requireVolume({ dataDirectory, stateDirectory, member: 'pg01' }),
      /disk is not mounted/,
    );
  });

  it('`clone-source.json` opens', async (t) => {
    const text =
      '{"repository":{"id":"4f1c","options":{"repo1-path":"/mnt/backups"},"authority":""},"policy":{"keep":"14d","toolOptions":{"process-max":"2"}}}';
    const state = await stateWith(t, 'clone-source.json', () => text);
    assert.deepEqual(await readCloneSource(join(state, 'clone-source.json')), JSON.parse(text));
  });

  it('`follower.json` gives a takeover its place', async () => {
    const files: Record<string, string> = {
      [places.followerChoice]: '{"format":1,"port":5433,"dataDirectory":"/srv/data"}\n',
    };
    const system = {
      exists: () => Promise.resolve(true),
      read: (path: string) => Promise.resolve(files[path]),
    };
    assert.deepEqual(await choiceOfFollower(system as unknown as System), {
      port: 5433,
      dataDirectory: '/srv/data',
    });
  });
});

describe('the files of release 40fa8987', () => {
  it('a recovery kit opens whole', async (t) => {
    const text =
      '{"pgcm_recovery_kit":1,"repository":{"id":"4f1c","options":{"repo1-path":"/mnt/backups"},"authority":""},"policy":{"repository":"4f1c","location":"/mnt/backups","is_on":true,"every_ms":86400000,"offset_ms":7200000,"full_every_ms":604800000,"verify_every_ms":604800000,"keep":"14d","scratch":""},"secrets":{"postgres":"15","place":{"dataDirectory":"/srv/data","configFile":"","port":5432},"replicaFallback":"primary","delayPackets":true,"passwords":{"standby":"aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa","proxy":"bbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb","app":"cccccccccccccccccccccccccccccccccccccccccccccccc"}}}';
    const state = await stateWith(t, 'kit.json', () => text);
    assert.deepEqual(JSON.parse(kitText(await readKit(join(state, 'kit.json')))), JSON.parse(text));
  });

  it('the record of the site in a repository opens whole', () => {
    const text = String.raw`{"pgcm_site":1,"syncMode":"strict","bouncer":{"authType":"scram-sha-256"},"hashes":{"replicator":"5f1c"},"rules":{"pg_hba.conf":"host all all all scram-sha-256\n","pg_ident.conf":""},"settings":{"max_prepared_transactions":"0"},"config":{"work_mem":"8MB"},"missingFiles":[]}`;
    assert.deepEqual(JSON.parse(siteText(parseSite(text) ?? assert.fail())), JSON.parse(text));
  });

  it('`inheritance.json` opens whole', async (t) => {
    const text =
      '{"syncMode":"strict","syncStandbys":2,"hashes":{"replicator":"5f1c"},"notes":["Save a new kit."]}';
    const stateDirectory = await stateWith(t, 'inheritance.json', () => text);
    assert.deepEqual(await readInheritance({ stateDirectory }), JSON.parse(text));
  });

  it('`etcd-copy.json` gives a recovery its users, and the records in etcd', async (t) => {
    const text = String.raw`{"format":1,"keys":[["/pgcm/entitlement","{\"system\":\"7\",\"counter\":1,\"primary\":\"pg01\",\"timeline\":1,\"claimant\":\"\",\"claimed\":0,\"entitled\":{\"pg01\":\"0/1\"},\"highest\":1}"],["/pgcm/cluster/members/pg01","{\"name\":\"pg01\",\"host\":\"host-pg01\",\"address\":\"10.77.0.11\",\"port\":5432,\"api\":\"10.77.0.11:8080\",\"format\":1}"],["/pgcm/cluster/spec","{\"revision\":1,\"settings\":{\"archive_command\":\"cp %p /archive\"},\"hba\":[\"host app app all md5\"],\"members\":[],\"format\":1}"]],"cluster":"9d2f","members":[{"name":"pg01","clientUrls":["https://10.0.0.1:2379"],"isLearner":false}],"apps":["app-app1"]}`;
    const state = await stateWith(t, 'etcd-copy.json', () => text);
    const copy = (await readEtcdCopy(join(state, 'etcd-copy.json'))) ?? assert.fail();
    assert.deepEqual(copy, JSON.parse(text));
    const { record, members, spec } = readKeys(copy.keys, 'pg01');
    assert.deepEqual([record.primary, [...record.entitled]], ['pg01', [['pg01', 1n]]]);
    assert.deepEqual(
      members.map(({ api }) => api),
      ['10.77.0.11:8080'],
    );
    assert.deepEqual(
      [spec?.settings, spec?.hba],
      [{ archive_command: 'cp %p /archive' }, ['host app app all md5']],
    );
  });
});
