import assert from 'node:assert/strict';
import { it } from 'node:test';
import { postgresFault, versionFindings } from '../../src/domain/checks/versions.js';
import { installedVersions, requireVersions } from '../../src/setup/versions.js';
import { all, host } from '../fakes/versions.js';
import { debian } from '../../src/domain/platform/debian.js';

it('an etcd whose access control does not hold begins no cluster, but can enter one', async () => {
  for (const version of ['3.4.23', '3.4.30', '3.5.16', '3.5.29', '3.6.10']) {
    const programs = host(version, '1.26.2', '2.60.0');
    await assert.rejects(requireVersions(programs, all('18')), /known bypasses.*pgcm\.deb/);
    assert.match(await requireVersions(programs, all('18'), 'existing'), /^Warning: .*pgcm update-setup/);
  }
  for (const version of ['3.5.30', '3.5.32', '3.6.13', '3.7.0'])
    assert.match(await requireVersions(host(version, '1.26.2', '2.60.0'), all('18')), /^Note: .* any key/);
});

it('all programs that are too old are named at once', async () => {
  await assert.rejects(
    requireVersions(host('3.3.25', '1.16.1', '2.37'), all('14')),
    /PgBouncer 1\.16\.1 .*etcd 3\.3\.25 .*install etcd 3\.4 or later.*pgBackRest 2\.37/,
  );
});

it('pgBackRest must know the version of PostgreSQL, unless it is not installed', async () => {
  await assert.rejects(
    requireVersions(host('3.4.23', '1.18.0', '2.45'), all('17')),
    /cannot back up PostgreSQL 17/,
  );
  await requireVersions(host('3.5.37', '1.18.0', undefined), all('17'));
});

it('a bad version is refused, an untested one gets a note, and a tested one nothing', async () => {
  const withBouncer = (version: string) => requireVersions(host('3.5.37', version, '2.60.0'), all('18'));
  for (const version of ['1.25.1', '1.25.2'])
    await assert.rejects(withBouncer(version), /lock a role out.*install PgBouncer 1\.26 or later/);
  for (const version of ['1.27.0', '1.180.0', '2.0'])
    assert.match(await withBouncer(version), /^Note: pgcm is not tested with PgBouncer .*\n$/);
  assert.match(await withBouncer('1.24.1'), /^Note: .* unless .* CVE-2026-145683.*1\.26\.2.*apt install/);
  assert.equal(await withBouncer('1.26.2'), '');
});

it('each refusal names a command', async () => {
  await assert.rejects(
    requireVersions(host('3.3.25', '1.16.1', '2.37'), all('14')),
    /apt install pgbouncer.*apt install \.\/pgcm\.deb.*apt install pgbackrest/,
  );
});

it('an existing cluster accepts PgBouncer 1.25.1 with a warning, but not one that cannot work', async () => {
  const enter = (version: string) =>
    requireVersions(host('3.5.37', version, '2.60.0'), all('18'), 'existing');
  assert.match(await enter('1.25.1'), /^Warning: PgBouncer 1\.25\.1 can lock a role out.*apt install/);
  await assert.rejects(enter('1.16.1'), /cannot spread readers/);
});

it('the bugs and limits of a pgBackRest that earlier releases accepted are named, and not refused', async () => {
  const check = (version: string, postgres: string) =>
    requireVersions(host('3.5.37', '1.26.2', version), all(postgres));
  assert.match(await check('2.58.0', '19'), /^Warning: .* cannot back up PostgreSQL 19/);
  for (const version of ['2.58.0', '2.59.0']) assert.match(await check(version, '18'), /^Note: .* can hang/);
  assert.match(await check('2.59.1', '19'), /^Note: pgcm is not tested/);
  assert.match(await check('2.50', '16'), /^Note: .* repo1-block/);
  assert.equal(await check('2.60.0', '19'), '');
});

it('a release of PostgreSQL that can lose commits is refused, and the status names it', async () => {
  for (const [major, bad, good] of [
    ['14', '14.17', '14.18'],
    ['15', '15.0', '15.13'],
    ['16', '16.8', '16.10'],
    ['17', '17.4', '17.5'],
  ] as const) {
    const having = (release: string) => ({
      run: (program: string) =>
        Promise.resolve(
          program === `/usr/lib/postgresql/${major}/bin/postgres`
            ? `postgres (PostgreSQL) ${release} (Debian ${release}-1)`
            : '',
        ),
    });
    const programs = { postgres: major };
    const advice = new RegExp(`PostgreSQL ${bad} .*lose commits.*apt install postgresql-${major}\\)$`);
    for (const cluster of ['new', 'existing'] as const)
      await assert.rejects(requireVersions(having(bad), programs, cluster), advice);
    const found = versionFindings('pg01', await installedVersions(having(bad), programs), debian);
    assert.deepEqual(
      found.map(({ kind }) => kind),
      ['bad-version'],
    );
    assert.match(postgresFault(bad, debian) ?? '', advice);
    assert.equal(await requireVersions(having(good), programs), '');
    assert.equal(postgresFault(good, debian), undefined);
    assert.deepEqual(versionFindings('pg01', programs, debian), []);
  }
});
