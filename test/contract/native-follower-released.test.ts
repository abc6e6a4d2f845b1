import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { lastReleaseFolder } from '../../playground/last-release.js';
import { programFile } from '../../src/util/files/package-root.js';
import { followerHost, pgcm } from './follower-host.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

export const needsLastRelease = 'it runs a source and followers';

becomeServerUser();

const RELEASED = join(lastReleaseFolder, 'dist/pgcm/main.js');
const ROWS = 'SELECT count(*) FROM t';

type Site = ReturnType<typeof followerHost> & {
  readonly cluster: NativeCluster;
  readonly host: NativeMember;
};

async function archiveRow({ host }: Site): Promise<void> {
  await host.ask('INSERT INTO t VALUES (1)');
  await host.ask('SELECT pg_switch_wal()');
}

async function catchesUp(follower: Site, source: Site): Promise<void> {
  await archiveRow(source);
  await follower.answers(ROWS, await source.host.ask(ROWS));
  await follower.says(/^0: All is well/);
}

describe('two sites, of which one has the last release', () => {
  const folder = mkdtempSync('/tmp/pgcm-released-');
  const repository = join(folder, 'repository');
  const kit = join(folder, 'kit.json');
  const sites: Site[] = [];
  let old: Site, updated: Site;

  async function addSite(name: string, program: string): Promise<Site> {
    const cluster = await NativeCluster.prepare();
    const host = cluster.add(name);
    host.program = program;
    const site = { cluster, host, ...followerHost(() => host, kit) };
    sites.push(site);
    return site;
  }

  async function backUp({ host }: Site): Promise<void> {
    await pgcm(host, 0, 'backup', 'now');
    writeFileSync(kit, await pgcm(host, 0, 'backup', 'kit'));
  }

  async function takesOver(follower: Site, source: Site): Promise<void> {
    await catchesUp(follower, source);
    assert.match(await pgcm(follower.host, 3, 'create', '--from-backup', kit), /may still run/);
    const rows = await source.host.ask(ROWS);
    await Promise.all([source.host.crash(), follower.host.stop()]);
    await pgcm(follower.host, 0, 'create', '--from-backup', kit, '--force');
    follower.host.start();
    source.host.start();
    await Promise.all([follower.cluster.primary(), source.cluster.primary()]);
    assert.equal(await follower.host.ask(ROWS), rows);
    const { status, stdout, stderr } = await source.host.pgcm('backup', 'now');
    assert.match(
      stdout + stderr,
      new RegExp(`Failed: ${follower.host.name} (took over|replaced this cluster)`),
    );
    assert.equal(status, 5);
    await source.host.crash();
  }

  before(async () => {
    mkdirSync(repository);
    old = await addSite('old', RELEASED);
    await pgcm(old.host, 0, 'create');
    old.host.start();
    await old.cluster.primary();
    await old.host.ask('CREATE TABLE t (n int)');
    await pgcm(old.host, 0, 'backup', 'setup', repository, '--verify-every', '0', '--encrypt');
    await backUp(old);
  });
  after(async () => {
    for (const { crash, cluster } of sites) {
      await crash();
      await cluster.remove();
    }
    rmSync(folder, { recursive: true });
  });

  it("the release's follower keeps its data and its pause in an update, and goes on", async () => {
    updated = await addSite('updated', RELEASED);
    await updated.follow();
    await catchesUp(updated, old);
    await updated.read('SELECT pg_wal_replay_pause()');
    await updated.answers('SELECT pg_get_wal_replay_pause_state()', 'paused');
    await archiveRow(old);
    await updated.says(/^1: .*paused/s);

    await updated.host.stop();
    updated.host.program = programFile();
    updated.host.start('follow', 'run');
    await updated.answers('SELECT pg_get_wal_replay_pause_state()', 'paused');
    assert.equal(await updated.read(ROWS), '1');
    await updated.read('SELECT pg_wal_replay_resume()');
    await catchesUp(updated, old);
  });

  it("this build begins to follow from the release's kit and backup", async (t) => {
    const fresh = await addSite('fresh', programFile());
    t.after(fresh.crash);
    await fresh.follow();
    await catchesUp(fresh, old);
  });

  it('the updated follower takes over, and the release then leaves the backups alone', () =>
    takesOver(updated, old));

  it('the release follows this build and takes over, and this build then leaves the backups alone', async () => {
    await backUp(updated);
    const late = await addSite('late', RELEASED);
    await late.follow();
    await takesOver(late, updated);
  });
});
