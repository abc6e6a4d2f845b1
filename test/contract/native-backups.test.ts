import assert from 'node:assert/strict';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { BackedUp, ROWS, type Mark } from './native-backed-up.js';
import { Writer } from './native-writer.js';
import { becomeServerUser, freePort } from './server-process.js';

becomeServerUser();

describe('backups of a native cluster', () => {
  let site: BackedUp;
  let writer: Writer;
  const marks: Mark[] = [];
  before(async () => {
    site = await BackedUp.start();
    writer = await Writer.start(await site.cluster.primary(), () => site.cluster.members, 50);
  });
  after(async () => {
    await writer.stop();
    await site.remove();
  });
  beforeEach(() => site.cluster.isComplete());

  const archive = (): string[] =>
    readdirSync(join(site.repository, 'archive'), { recursive: true }).map(String);

  it('a repository that does not work is refused, and nothing changes', async () => {
    mkdirSync(site.repository, { mode: 0o500 });
    assert.match(
      await site.pgcm(3, 'backup', 'setup', site.repository),
      /could not write to the repository: .*Permission denied/,
    );
    chmodSync(site.repository, 0o700);
    const keys = join(site.folder, 'keys');
    writeFileSync(keys, 'aws_access_key_id = a\naws_secret_access_key = b\n');
    const closed = ['--s3-endpoint', `127.0.0.1:${await freePort()}`, '--s3-credentials-file', keys];
    assert.match(await site.pgcm(3, 'backup', 'setup', 's3://backups', ...closed), /Connection refused/);
    assert.match(await site.pgcm(2, 'backup', 'setup', 'backups'), /absolute path/);
    assert.match(await site.pgcm(0, 'backup', 'setup', site.repository, '--dry-run'), /Dry run/);
    assert.deepEqual(readdirSync(site.repository), []);
    assert.match(await site.pgcm(3, 'backup', 'now'), /pgcm backup setup/);
    assert.equal(await site.cluster.etcd.etcdctl(['get', '--prefix', '/pgcm/repositories/']), '');
  });

  it('the setup needs no restart, makes a first backup, and shows its passphrase nowhere', async () => {
    const postmasters = site.cluster.members.map(({ postmaster }) => postmaster);
    const passphrase = join(site.folder, 'passphrase');
    writeFileSync(passphrase, '\uFEFFopen #sesame\r\n');
    const flags = ['--passphrase-file', passphrase, '--verify-every', '0'];
    assert.match(await site.pgcm(0, 'backup', 'setup', `${site.repository}/`, ...flags), /pgcm backup kit/);
    await site.until('there is a backup', ({ backups }) => backups.length === 1);
    assert.deepEqual(
      site.cluster.members.map(({ postmaster }) => postmaster),
      postmasters,
    );
    assert.match(await site.pgcm(0, 'backup', 'list'), /F +full .*\n\nYou can restore to any time from/);
    assert.match(await site.pgcm(0, 'backup', 'kit'), /"open #sesame"/);
    const readable = await Promise.all(
      ['cluster', 'journal'].map((key) => site.cluster.etcd.etcdctl(['get', '--prefix', `/pgcm/${key}/`])),
    );
    assert.doesNotMatch(JSON.stringify([readable, site.cluster.members.map(({ log }) => log)]), /sesame/);
    assert.match(await site.pgcm(2, 'config', 'set', 'archive_command=true'), /pgcm backup off/);
    marks.push(await site.mark());
    assert.equal(await site.askCopy('latest'), await site.sql(ROWS));
  });

  it('a backup makes way for a failover, and is repeated once', async () => {
    await site.sql('CREATE TABLE large AS SELECT i, md5(i::text) FROM generate_series(1, 500000) AS i');
    const old = await site.cluster.primary();
    const backup = site.pgcm(0, 'backup', 'now', '--full');
    await eventually(async () => (await site.cluster.report(old))?.job !== undefined, { limit: 30_000 });
    process.kill(old.postmaster, 'SIGQUIT');
    assert.match(await backup, /pg0\d: [a-z ]+: \d+ (% \(|s so far)[^]*Done: the backup \S+F took/);
    const state = await site.state();
    assert.deepEqual([state?.backups.length, state?.last?.member], [2, (await site.cluster.primary()).name]);
    marks.push(await site.mark());
  });

  it('a restore to a time on each timeline has exactly the rows of that time', async () => {
    await site.pgcm(0, 'failover');
    marks.push(await site.mark());
    await site.pgcm(0, 'backup', 'now');
    await site.cluster.isComplete();
    // This primary is lost with WAL that it has not archived, and stays away.
    const lost = await site.cluster.primary();
    renameSync(join(lost.state, 'pgbackrest.conf'), join(lost.state, 'away'));
    marks.push(await site.mark());
    await site.sql('SELECT pg_switch_wal()');
    marks.push(await site.mark());
    const isOther = lost.name !== 'pg02';
    await lost.crash();
    if (!isOther) renameSync(join(lost.state, 'away'), join(lost.state, 'pgbackrest.conf'));
    await site.cluster.primary(lost);
    marks.push(await site.mark());
    await site.pgcm(0, 'backup', 'verify');
    for (const { time, rows } of marks) assert.equal(await site.askCopy(time), rows, time);
    lost.start();
  });

  it('a restore goes to a restore point, to a WAL position, and to the end', async () => {
    const [rows, position] = [
      await site.sql(ROWS),
      await site.sql(`SELECT pg_create_restore_point('it''s time')`),
    ];
    await site.sql('SELECT pg_sleep(0.2)');
    await site.mark();
    await site.pgcm(0, 'backup', 'now');
    assert.equal(await site.askCopy(`point:it's time`), rows);
    assert.equal(await site.askCopy(String(position)), rows);
    assert.equal(await site.askCopy('latest'), await site.sql(ROWS));
  });

  it('a time without a zone, or outside the backups, and a folder with files, are refused', async () => {
    const into = ['--into', join(site.folder, 'refused')];
    assert.match(await site.pgcm(2, 'restore', '--to', '2020-01-01 10:00', ...into), /no time zone/);
    assert.match(
      await site.pgcm(3, 'restore', '--to', '2020-01-01 10:00 UTC', ...into),
      /backups reach from/,
    );
    assert.match(await site.pgcm(3, 'restore', '--to', 'latest', '--into', site.repository), /is not empty/);
    assert.ok(!existsSync(into[1] ?? ''));
    const latest = ['restore', '--to', 'latest', '--into'];
    assert.match(await site.pgcm(3, ...latest, '/etc', '--dry-run'), /is not empty/);
    assert.match(await site.pgcm(3, ...latest, '/etc/passwd'), /cannot be used/);
    assert.match(await site.pgcm(3, ...latest, '/etc/old'), /cannot restore into \/etc\/old/);
  });

  it('a member can be rebuilt from the backup', async () => {
    const [member = assert.fail()] = site.cluster.others(await site.cluster.primary());
    await site.pgcm(0, 'rebuild', member.name, '--use-backup');
    await eventually(
      async () =>
        (await site.pgcm(0, 'history')).includes(`${member.name} has got its data from the newest backup`),
      { limit: 30_000 },
    );
    await eventually(async () => (await member.ask(ROWS)) === (await site.sql(ROWS)), { limit: 30_000 });
    assert.equal(await member.ask('SHOW restore_command'), '');
  });

  it('a verification finds a gap in the archive, and writes nothing to the archive', async () => {
    for (let i = 0; i < 3; i += 1) await site.sql('SELECT pg_create_restore_point(pg_switch_wal()::text)');
    assert.match(
      await site.pgcm(0, 'backup', 'verify'),
      /has restored the backup \S+, replayed the WAL and checked the data/,
    );
    const { timeline } = (await site.cluster.record()) ?? assert.fail();
    assert.equal(archive().filter((name) => name.endsWith('.history')).length, timeline - 1);
    const segment = join(
      site.repository,
      'archive',
      archive()
        .filter((name) => name.endsWith('.zst') && !name.includes('partial'))
        .sort()
        .at(-2) ?? '',
    );
    renameSync(segment, `${site.folder}/segment`);
    // Otherwise the primary would fill the gap.
    chmodSync(dirname(segment), 0o500);
    assert.match(await site.pgcm(5, 'backup', 'verify'), /the archive has a gap/);
    assert.match(await site.pgcm(0, 'backup', 'list'), /Problem: the last test of a restore failed/);
    chmodSync(dirname(segment), 0o700);
    renameSync(`${site.folder}/segment`, segment);
    assert.ok(site.cluster.members.every(({ data }) => !existsSync(`${data}.pgcm-verify`)));
  });

  it('the schedule makes one backup in each period, and old backups expire', async () => {
    // The test before has blocked the archive, and PostgreSQL tries again only after a minute, or with the next file.
    await site.sql(`SELECT pg_create_restore_point('unblocked'), pg_switch_wal()`);
    const waiting = `SELECT count(*)::int FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'`;
    await eventually(async () => (await site.sql(waiting)) === 0, { limit: 120_000 });
    // Until a verification passes again, the last verified backup is spared.
    await site.pgcm(0, 'backup', 'verify');
    const [first] = (await site.state())?.backups ?? [];
    await site.pgcm(
      0,
      'backup',
      'setup',
      '--backup-every',
      '15s',
      '--full-every',
      '15s',
      '--keep-backups',
      '2',
    );
    await site.until(
      'the oldest backups have expired',
      ({ backups }) =>
        backups.length === 2 && backups.every(({ isFull, label }) => isFull && label !== first?.label),
    );
    const periods = (await site.state())?.backups.map(({ startedAt }) =>
      Math.floor(Date.parse(startedAt) / 15_000),
    );
    assert.equal(new Set(periods).size, 2);
  });

  it('after backups are turned off, no WAL piles up, and the old ones can still be restored', async () => {
    const { time, rows } = await site.mark();
    await site.pgcm(0, 'backup', 'now');
    await site.pgcm(0, 'backup', 'off');
    assert.match(String(await site.sql('SHOW archive_command')), /^true/);
    assert.match(
      readFileSync(join((await site.cluster.primary()).data, 'pgcm.conf'), 'utf8'),
      /archive_mode = 'on'/,
    );
    assert.match(await site.pgcm(3, 'restore', '--to', 'latest', '--yes'), /backups are off.*--accept-loss/);
    const older = `${ROWS} WHERE id < (SELECT max(id) FROM marks)`;
    assert.equal(await site.askCopy('latest', older, '--accept-loss'), rows, time);
    await writer.lostNothing(await site.cluster.primary());
  });
});
