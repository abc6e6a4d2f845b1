// Files as a release has written them. Never edit these texts.
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, realpath, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it, type TestContext } from 'node:test';
import { requireVolume } from '../../src/adapters/postgres/disk/volume.js';
import { readCloneSource } from '../../src/operations/restore/refresh.js';
import { choiceOfFollower } from '../../src/setup/init/follower.js';
import { places } from '../../src/setup/places.js';
import type { System } from '../../src/setup/system.js';
import { requireNoSuccessor } from '../../src/operations/backup/successor.js';
import { FollowerFiles } from '../../src/operations/follower/files.js';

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
  async function stateWith(t: TestContext, name: string, text: (state: string) => string): Promise<string> {
    const state = await realpath(await mkdtemp(join(tmpdir(), 'pgcm-released-')));
    t.after(() => rm(state, { recursive: true }));
    await writeFile(join(state, name), text(state));
    return state;
  }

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
