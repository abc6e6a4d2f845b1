import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { hostSupplies } from '../../src/adapters/postgres/checkup/supplies.js';
import { Room, FOR_HOST } from '../../src/adapters/postgres/disk/room.js';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { assertFound } from '../support/found.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { realFacts, run } from './real-facts.js';

const shell = (command: string): string =>
  execFileSync('sh', ['-ec', command], { encoding: 'utf8', cwd: '/' });

describe('faults of a real PostgreSQL, and their advice', () => {
  let pg01: PostgresServer;
  before(async () => {
    pg01 = await startPostgres();
  });
  after(() => pg01.stop());

  const found = async (code: string): Promise<readonly Finding[]> =>
    statusFindings((await realFacts({ pg01 })).facts).filter((one) => one.code === code);

  it('a tablespace without inodes is a problem, and the command finds the small files', async (t) => {
    const disk = join(pg01.folder, 'disk');
    const [space, spool] = [join(disk, 'space'), join(disk, 'spool')];
    mkdirSync(disk);
    shell(
      `mount -t tmpfs -o size=1G,nr_inodes=500 disk ${disk}; install -d -o postgres -m 700 ${space} ${spool}`,
    );
    t.after(() => shell(`umount --lazy ${disk}`));
    await run(pg01, `CREATE TABLESPACE space LOCATION '${space}'`);
    assertFound(await found('inodes-run-out'));
    shell(`cd ${spool}; seq 500 | xargs touch 2>/dev/null || true`);
    await assert.rejects(run(pg01, 'CREATE TABLE fresh (id int) TABLESPACE space'), { code: '53100' });

    const [finding = assert.fail()] = await found('inodes-run-out');
    assertFound([finding], ['inodes-run-out', ['pg01'], { used: 500, limit: 500 }]);
    assert.equal(finding.weight, 'forbids');
    assert.match((await new Room('the restore', 'pg01', FOR_HOST).lack([[spool, 1]])) ?? '', /inodes/);
    const largest = shell(finding.wayOut.split('run there: ')[1] ?? '')
      .trim()
      .split(/\s/)
      .at(-3);
    assert.equal(largest, spool);
    rmSync(spool, { recursive: true });
    assertFound(await found('inodes-run-out'));
    await run(
      pg01,
      'CREATE TABLE fresh (id int) TABLESPACE space',
      'DROP TABLE fresh',
      'DROP TABLESPACE space',
    );
  });

  it('names the limit of a postmaster that is about to run out of open files', async () => {
    const limit = readdirSync(`/proc/${pg01.pid}/fd`).length + 1;
    const set = (files: number): string =>
      shell(`runuser -u postgres -- prlimit --pid ${pg01.pid} --nofile=${files}:`);
    set(limit);
    const all = await hostSupplies(pg01.data, []).finally(() => set(1_024));
    assert.equal(all.find(({ place }) => place === 'LimitNOFILE')?.limit, limit);
    assertFound(await found('open-files-run-out'));
  });
});
