import assert from 'node:assert/strict';
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { BackedUp, ROWS } from './native-backed-up.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('the upkeep of a backup repository', () => {
  let site: BackedUp;
  before(async () => {
    site = await BackedUp.start();
    await site.pgcm(0, 'backup', 'setup', site.repository, '--verify-every', '0');
    await site.until('there is a backup', ({ backups }) =>
      backups.some(({ endedAt }) => Date.parse(endedAt) < Date.now()),
    );
  });
  after(() => site.remove());
  beforeEach(() => site.cluster.isComplete());

  const labels = async (): Promise<string[]> => (await site.state())?.backups.map(({ label }) => label) ?? [];
  const alarms = (): number =>
    site.cluster.members.flatMap(({ log }) => log).filter(({ msg }) => msg === 'the WAL archive has a gap')
      .length;
  const stored = (name: string): string | undefined =>
    readdirSync(site.repository, { recursive: true })
      .map((path) => join(site.repository, String(path)))
      .find((path) => new RegExp(`/${name}(-\\w+\\.zst)?$`).test(path));

  /** Ends a segment that has a commit, and waits until it is archived. */
  async function archiveSegment(): Promise<string> {
    await site.mark();
    const name = String(await site.sql('SELECT pg_walfile_name(pg_switch_wal())'));
    const done = join((await site.cluster.primary()).data, 'pg_wal/archive_status', `${name}.done`);
    await eventually(() => existsSync(done), { limit: 60_000 });
    return name;
  }

  async function withNewBackup(...args: string[]): Promise<void> {
    const known = await labels();
    await site.pgcm(0, ...args);
    await site.until(
      'there is a new backup',
      ({ last }) => last?.problem === '' && !known.includes(last.label),
    );
  }

  it("the administrator's options reach every member, but only if pgBackRest accepts them", async () => {
    const setup = (status: number, ...options: string[]) =>
      site.pgcm(status, 'backup', 'setup', ...options.flatMap((one) => ['--pgbackrest-option', one]));
    const files = () =>
      site.cluster.members.map(({ state }) => readFileSync(join(state, 'pgbackrest.conf'), 'utf8'));
    assert.match(await setup(2, 'archive-push-queue-max=1GB'), /cannot be set/);
    for (const option of [
      'compress-level=99',
      'start-fast=maybe',
      'repo1-bundle-size=1',
      'io-timeout=99999',
      'priority=99',
    ])
      assert.match(await setup(3, option), /could not accept the options/);
    await setup(0, 'process-max=3', 'compress-level=1');
    await eventually(() => files().every((text) => text.includes('compress-level=1')));
    assert.match(await setup(0, 'compress-level='), /with process-max=3\./);
    await eventually(() => files().every((text) => !text.includes('compress-level')));
  });

  it('a deleted segment and history file are archived again, and a switchover is no gap', async () => {
    const segment = await archiveSegment();
    await site.pgcm(0, 'failover');
    await archiveSegment();
    for (const name of [segment, '\\d+\\.history']) rmSync(stored(name) ?? assert.fail(name));
    assert.equal(await site.askCopy('latest'), await site.sql(ROWS));
    assert.deepEqual([alarms(), (await labels()).length, (await site.state())?.ranges?.length], [0, 1, 1]);
  });

  it('a gap that cannot be filled is reported, closed by a backup, and stays in the ranges', async () => {
    await archiveSegment();
    const rows = await site.sql(`${ROWS} WHERE id < (SELECT max(id) FROM marks)`);
    const lost = await archiveSegment();
    await archiveSegment();
    rmSync(join((await site.cluster.primary()).data, 'pg_wal', lost));
    rmSync(stored(lost) ?? assert.fail());
    await site.until(
      'a backup has closed the gap',
      ({ ranges, gap }) => ranges?.length === 2 && gap === undefined,
    );
    assert.deepEqual([alarms(), (await labels()).length], [1, 2]);
    const list = await site.pgcm(0, 'backup', 'list');
    assert.match(list, /not to those between them:\n {2}from .*\n {2}from /);
    assert.doesNotMatch(list, /Problem/);
    assert.ok(
      String(await site.askCopy((await site.state())?.ranges?.[0]?.to ?? '')).startsWith(String(rows)),
    );
    assert.equal(await site.askCopy('latest'), await site.sql(ROWS));
  });

  it('turning backups on again makes one, even just after a failure', async () => {
    chmodSync(join(site.repository, 'backup/pgcm'), 0o500);
    await site.pgcm(5, 'backup', 'now');
    chmodSync(join(site.repository, 'backup/pgcm'), 0o700);
    await site.pgcm(0, 'backup', 'off');
    await withNewBackup('backup', 'setup');
  });

  it('a label from a clock that was years ahead stops no backup', async () => {
    const year = new Date().getFullYear() + 3;
    const history = join(site.repository, `backup/pgcm/backup.history/${year}`);
    mkdirSync(history);
    writeFileSync(join(history, `${year}0601-120000F.manifest.gz`), '');
    await site.pgcm(0, 'backup', 'now', '--full');
    await site.pgcm(0, 'backup', 'now');
    const { label, startedAt } = (await site.state())?.backups.at(-1) ?? assert.fail();
    assert.match(label, new RegExp(`^${year}0601-12\\d+F_${year}0601-12\\d+D$`));
    assert.ok(Date.parse(startedAt) < Date.now());
  });

  it('a lower retention needs neither a test file nor a new backup', async () => {
    const kept = (await labels()).slice(-2).join();
    chmodSync(site.repository, 0o500);
    await site.pgcm(0, 'backup', 'setup', site.repository, '--keep-backups', '1');
    chmodSync(site.repository, 0o700);
    await site.until(
      'the surplus has expired',
      ({ backups, ranges }) => backups.map(({ label }) => label).join() === kept && ranges?.length === 1,
    );
  });

  it('nothing expires until a restore is discarded, and neither it nor its undoing is a gap', async () => {
    const [wrong, right, known] = [await site.mark(), await site.mark(), alarms()];
    await withNewBackup('restore', '--to', wrong.time, '--yes');
    await withNewBackup('restore', '--undo', '--yes');
    assert.equal(await site.askCopy(right.time), right.rows);
    assert.deepEqual([(await labels()).length, (await site.state())?.ranges?.length], [4, 3]);
    assert.match(await site.pgcm(0, 'backup', 'list'), /Note: no backup expires .* pgcm restore --discard/);
    assert.match(await site.pgcm(0, 'restore', '--discard', '--yes'), /Old backups then expire/);
    await site.until('the surplus has expired', ({ backups }) => backups.length === 1);
    assert.equal(await site.askCopy('latest'), await site.sql(ROWS));
    assert.equal(alarms(), known);
  });

  it('an archive_command that is overridden is a problem', async () => {
    await site.sql(`ALTER SYSTEM SET archive_command = 'true'`);
    await site.sql('SELECT pg_reload_conf()');
    await site.until('it is reported', ({ problem }) => problem.includes('sends it no WAL'));
  });
});
