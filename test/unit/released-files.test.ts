// Files as a release has written them. Never edit these texts.
import assert from 'node:assert/strict';
import { mkdir, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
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
      /far1 took over/,
    );
    await requireNoSuccessor(files, { system: '7431', timeline: 17 }, signal);
  });
});
