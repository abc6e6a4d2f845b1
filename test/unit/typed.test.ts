import assert from 'node:assert/strict';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { scheduleOf } from '../../src/cli/backup/policy.js';
import { repositoryOf } from '../../src/cli/backup/repository.js';
import { s3Keys } from '../../src/cli/backup/s3-keys.js';
import { parseTarget, targetInWords } from '../../src/cli/backup/target.js';
import { parseStart } from '../../src/cli/operations/time.js';
import { size } from '../../src/config/kinds.js';
import type { ConfigOf } from '../../src/config/options.js';
import { describeTarget, targetFrom, targetText } from '../../src/domain/backup/restore-target.js';

export const needsOwnProcess = 'it sets the time zone';

process.env['TZ'] = 'Europe/Berlin';
const now = new Date('2026-12-28T12:00:00.750Z');
const HOUR = 3_600_000;

describe('a time as people type it', () => {
  const target = (text: string) => describeTarget(parseTarget(text, now));

  for (const [source, text] of [
    ['psql', '2026-12-27 10:05:07+01'],
    ['psql, Postgres style', 'Sun Dec 27 10:05:07 2026 CET'],
    ['psql, SQL style', '12/27/2026 10:05:07 CET'],
    ['psql, German style', '27.12.2026 10:05:07 CET'],
    ["PostgreSQL's log", '2026-12-27 04:05:07.000 EST'],
    ['date', 'Sun Dec 27 10:05:07 CET 2026'],
    ['date, en_US', 'Sun Dec 27 06:05:07 PM JST 2026'],
    ['date, en_US, after midnight', 'Sun 27 Dec 2026 12:05:07 AM AKST'],
    ['date, en_GB', 'Sun 27 Dec 09:05:07 GMT 2026'],
    ['date in a zone without letters', 'Sun Dec 27 06:05:07 -03 2026'],
    ['date -R', 'Sun, 27 Dec 2026 14:35:07 +0530'],
    ['date -Ins', '2026-12-27T10:05:07,000000999+01:00'],
    ['date +@%s', '@1798362307'],
    ['systemd', 'Sun 2026-12-27 10:05:07 CET'],
    ['a zone by name', '2026-12-27 01:05:07 America/Los_Angeles'],
  ] as const)
    it(`is read from ${source}`, () => assert.equal(target(text), '2026-12-27T09:05:07.000Z'));

  it('keeps its microseconds, also in an operation', () => {
    for (const [fraction, kept] of [
      ['123456', '123456'],
      ['00001', '000010'],
      ['12', '120'],
    ]) {
      const parsed = parseTarget(`2026-12-27 10:05:07.${fraction}+01`, now);
      assert.equal(describeTarget(targetFrom(targetText(parsed))), `2026-12-27T09:05:07.${kept}Z`);
      assert.match(targetInWords(parsed), new RegExp(`^2026-12-27 10:05:07\\.${fraction} \\+01:00 `));
    }
  });

  it('follows the summer time of a named zone', () => {
    assert.equal(target('2026-07-01 10:05 Europe/Berlin'), '2026-07-01T08:05:00.000Z');
    assert.equal(target('2026-10-25 03:00 Europe/Berlin'), '2026-10-25T02:00:00.000Z');
  });

  it('may be a span before now', () => {
    assert.equal(target('10 minutes ago'), '2026-12-28T11:50:00.000Z');
    assert.match(targetInWords(parseTarget('1d2h ago', now)), /^2026-12-27 11:00:00 \+01:00 /);
  });

  for (const [text, why] of [
    ['2026-12-27 10:05 IST', /IST means \+01 in Ireland, \+02 in Israel, and \+05:30 in India/],
    ['2026-12-27 10:05 UTC+1', /the sign of "UTC\+1" the other way round/],
    ['2026-12-27 10:05 Europe/Bonn', /"Europe\/Bonn" is not a time zone/],
    ['2026-10-25 02:30 Europe/Berlin', /occurs twice .* \+02:00 or \+01:00/],
    ['2026-03-29 02:30 Europe/Berlin', /there is no 2026-03-29 02:30:00 in that zone/],
    ['03/04/2026 10:05 UTC', /day and its month can be confused/],
    ['Mon Dec 27 10:05:07 CET 2026', /that date is a Sunday/],
    ['Dec 27 10:05:07 CET', /write the date like/],
    ['2026-12-27', /the time of day is missing/],
    ['2026-12-27 13:05 PM UTC', /no such time of day/],
    ['10:05 UTC', /has no date/],
    ['2026-07-01 10:05', /no time zone.* zone was \+02:00/],
    ['1 month ago', /differ in length/],
    ['99999 weeks ago', /not valid/],
  ] as const)
    it(`is refused as ${text}`, () => assert.throws(() => parseTarget(text, now), why));

  it('means the same for --at, where the date and the zone may be missing', () => {
    for (const [text, time] of [
      ['2030-01-31 18:00:00+01', '2030-01-31T17:00:00.000Z'],
      ['2030-01-31 17:00 UTC', '2030-01-31T17:00:00.000Z'],
      ['2030-07-31 19:00', '2030-07-31T17:00:00.000Z'],
      ['+1d', '2026-12-29T12:00:00.750Z'],
      ['+30min', '2026-12-28T12:30:00.750Z'],
      ['12:30 UTC', '2026-12-28T12:30:00.000Z'],
      ['12:30', '2026-12-29T11:30:00.000Z'],
      ['24:00', '2026-12-28T23:00:00.000Z'],
      ['02:00 Pacific/Auckland', '2026-12-28T13:00:00.000Z'],
    ] as const)
      assert.equal(parseStart(text, now).toISOString(), time, text);
    assert.throws(() => parseStart('2027-10-31 02:30', now), /occurs twice/);
  });
});

describe('a schedule as people type it', () => {
  const names = [
    'backup-every',
    'full-every',
    'verify-every',
    'verify-folder',
    'backup-time',
    'keep-backups',
  ];
  const blank = { ...Object.fromEntries(names.map((name) => [name, ''])), 'pgbackrest-option': [] };
  const schedule = (name: string, text: string) =>
    scheduleOf({ ...blank, [name]: text } as unknown as ConfigOf<'backup'>, undefined, now);

  it('has a time of day, a span between backups, and days to keep', () => {
    const offsets = ['02:00', '02:00:00', '02:00 UTC', '00:30', '2:00 PM -05'].map(
      (text) => schedule('backup-time', text).offset / HOUR,
    );
    assert.deepEqual(offsets, [1, 1, 2, 23.5, 19]);
    assert.deepEqual(
      ['1w', '1d12h'].map((text) => schedule('backup-every', text).every / HOUR),
      [168, 36],
    );
    assert.deepEqual(
      ['14 days', '2w', '48h', '3'].map((text) => schedule('keep-backups', text).keep),
      ['14d', '14d', '2d', '3'],
    );
  });

  it('is never rounded', () => {
    assert.throws(() => schedule('keep-backups', '36h'), /neither whole days/);
    assert.throws(() => schedule('backup-every', '1500ms'), /no whole number of seconds/);
    assert.throws(() => schedule('backup-time', '02:00:00.5'), /fraction/);
    assert.throws(() => schedule('backup-time', '2030-01-31 02:00'), /not a time of day/);
  });
});

describe('a size as people type it', () => {
  it('has any unit of PostgreSQL, in any case', () => {
    for (const text of ['1 GB', '1gb', '1024mb', '1G', '1GiB', '1073741824 bytes', '0.0009765625TB'])
      assert.deepEqual(size().read(text), { ok: true, value: 2 ** 30 }, text);
    assert.deepEqual(size().read('0'), { ok: true, value: 0 });
  });

  it('is never guessed or rounded', () => {
    for (const [text, why] of [
      ['16', /unit is missing/],
      ['1,5GB', /comma/],
      ['0.3kB', /no whole number of bytes/],
      ['-1MB', /write it like/],
      [`${'9'.repeat(400)}MB`, /too large/],
    ] as const)
      assert.match(JSON.stringify(size().read(text)), why);
  });
});

describe('the keys and the address of S3', async () => {
  const folder = await mkdtemp(join(tmpdir(), 'pgcm-'));
  after(() => rm(folder, { recursive: true }));
  const file = join(folder, 'credentials');
  const keys = (name: string) => `aws_access_key_id = ${name}\r\naws_secret_access_key = secret-${name}\r\n`;
  const read = async (text: string, profile = '') => {
    await writeFile(file, text);
    return (await s3Keys(file, profile)).secret;
  };

  it('come from the default profile, the only one, or the named one', async () => {
    const both = `[other]\r\n${keys('b')}aws_session_token=\r\n\r\n[default]\r\n${keys('a')}`;
    assert.equal(await read(both), 'secret-a');
    assert.equal(await read(both, 'other'), 'secret-b');
    assert.equal(await read(`[default]\nregion = x\n[profile only]\n${keys('c')}`), 'secret-c');
    assert.equal(await read('export AWS_ACCESS_KEY_ID=d\nexport AWS_SECRET_ACCESS_KEY="e"'), 'e');
    await assert.rejects(read(`[x]\n${keys('a')}[y]\n${keys('b')}`), /--s3-profile: "x", "y"$/);
    await assert.rejects(read(keys('a'), 'other'), /no keys for the profile "other"/);
  });

  it('are refused if they expire', async () => {
    const text = `[default]\n${keys('a')}[short]\n${keys('b')}aws_session_token = t\n`;
    assert.equal(await read(text), 'secret-a');
    await assert.rejects(read(text, 'short'), /has aws_session_token, so these keys will expire/);
  });

  it('may be an IPv6 address', async () => {
    await read(keys('a'));
    const config = {
      's3-endpoint': '[fd00::4]:8333',
      's3-credentials-file': file,
      's3-region': 'here',
      ...Object.fromEntries(['s3-profile', 's3-ca-file', 'passphrase-file'].map((name) => [name, ''])),
    };
    const { options } = await repositoryOf('s3://bucket', { config: config as ConfigOf<'backup'> });
    assert.deepEqual([options['s3-endpoint'], options['storage-port']], ['[fd00::4]', '8333']);
  });
});
