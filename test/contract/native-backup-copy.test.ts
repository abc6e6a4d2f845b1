import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { AZURE_CONTAINER, AZURE_KEY } from '../../playground/azurite.js';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { readKit } from '../../src/cli/backup/kit.js';
import { eventually } from '../support/eventually.js';
import { memberIn } from '../support/storage.js';
import { localAzurite, type Azurite } from './azurite-server.js';
import { NativeCluster } from './native-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser, serverFolder } from './server-process.js';

export const needsAzurite = true;

becomeServerUser();

async function pgcm(member: NativeMember, status: number, ...args: string[]): Promise<string> {
  const result = await member.pgcm(...args);
  assert.equal(result.status, status, result.stdout + result.stderr + member.lastLines());
  return result.stdout + (status === 0 ? '' : result.stderr);
}

describe('backups in Azure, and a copy of them in a folder', () => {
  const folder = serverFolder('copy');
  const [kit, copy] = [join(folder.path, 'kit.json'), join(folder.path, 'copy')];
  const clusters: NativeCluster[] = [];
  let azurite: Azurite;
  before(async () => {
    azurite = await localAzurite(folder.path);
  });
  after(async () => {
    for (const cluster of clusters) await cluster.remove();
    await azurite.server.end('SIGKILL');
    folder.remove();
  });

  async function create(...flags: string[]): Promise<NativeMember> {
    const cluster = await NativeCluster.prepare();
    clusters.push(cluster);
    const member = cluster.add();
    await pgcm(member, 0, 'create', ...flags);
    member.start();
    await eventually(async () => ((await cluster.report(member))?.primaryOf ?? 0) > 0, { limit: 60_000 });
    return member;
  }

  async function download(): Promise<void> {
    await new PgBackRest(memberIn(folder.path)).configure((await readKit(kit)).repository, { keep: '1' });
    const run = (...args: string[]): Buffer =>
      execFileSync('pgbackrest', [`--config=${folder.path}/pgbackrest.conf`, ...args], {
        maxBuffer: Infinity,
      });
    const files = JSON.parse(String(run('repo-ls', '--recurse', '--output=json'))) as Record<
      string,
      { type: string }
    >;
    for (const [name] of Object.entries(files).filter(([, { type }]) => type === 'file')) {
      mkdirSync(dirname(join(copy, name)), { recursive: true });
      writeFileSync(join(copy, name), run('repo-get', '--raw', name));
    }
  }

  it('are made, and the key is in no log', async () => {
    const old = await create();
    await old.ask('CREATE TABLE marks AS SELECT 7 AS id');
    const flags = [
      ...Object.entries(azurite.access).map(([name, value]) => `--${name}=${value}`),
      '--encrypt',
      '--verify-every=0',
    ];
    assert.match(
      await pgcm(old, 3, 'backup', 'setup', `${AZURE_CONTAINER}2`, ...flags),
      /container must exist/,
    );
    const tooMany = '--pgbackrest-option=process-max=9999';
    assert.match(await pgcm(old, 3, 'backup', 'setup', AZURE_CONTAINER, ...flags, tooMany), /out of range/);
    const said = await pgcm(
      old,
      0,
      'backup',
      'setup',
      `${AZURE_CONTAINER}/shop`,
      ...flags,
      '--pgbackrest-option=repo1-storage-upload-chunk-size=8MiB',
    );
    await pgcm(old, 0, 'backup', 'now');
    writeFileSync(kit, await pgcm(old, 0, 'backup', 'kit'));
    assert.ok(!(said + JSON.stringify(old.log)).includes(AZURE_KEY));
    await clusters.pop()?.remove();
    await download();
  });

  it('a cluster from the copy backs up to the copy, and sends no request to the original', async () => {
    const requests = (): number => azurite.server.output.split('/playground/backups').length;
    // Once this last request is in the output, so are all before it.
    execFileSync('pgbackrest', [`--config=${folder.path}/pgbackrest.conf`, 'repo-ls', 'last-request']);
    await eventually(() => /prefix=\S*last-request/.test(azurite.server.output));
    const earlier = requests();
    const member = await create('--from-backup', kit, '--repository', copy, '--force');
    assert.equal(await member.ask('SELECT id FROM marks'), 7);
    await pgcm(member, 0, 'backup', 'now');
    await pgcm(member, 0, 'backup', 'verify');
    assert.doesNotMatch(await pgcm(member, 0, 'backup', 'kit'), /azure|chunk/);
    assert.match(
      await pgcm(member, 0, 'backup', 'off'),
      /Backups are off[^]*\/copy stay[^]*pgcm backup setup/,
    );
    assert.equal(requests(), earlier);
  });
});
