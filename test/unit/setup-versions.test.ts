import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { it } from 'node:test';
import { withVersionTable } from '../../scripts/docs/versions.js';
import { etcdConflict, postgresFault, versionFindings } from '../../src/domain/checks/versions.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { installedPostgres } from '../../src/setup/host.js';
import { wantedPostgres } from '../../src/setup/init/postgres-version.js';
import { installedVersions, requireVersions } from '../../src/setup/versions.js';

function host(etcd: string, bouncer: string, backrest: string | undefined) {
  const said: Record<string, string | undefined> = {
    '/usr/bin/etcd': `etcd Version: ${etcd}\nGo Version: go1.19.8`,
    '/usr/sbin/pgbouncer': `PgBouncer ${bouncer}\nlibevent 2.1.12-stable`,
    pgbackrest: backrest && `pgBackRest ${backrest}`,
  };
  return {
    run: (program: string) =>
      said[program] === undefined ? Promise.reject(new Error('not found')) : Promise.resolve(said[program]),
  };
}

const all = (postgres: string) => ({ etcd: true, bouncer: true, postgres });

it("the versions of Debian 12 and 13, and of Ubuntu 24.04, are accepted with pgcm's etcd", async () => {
  await requireVersions(host('3.5.30', '1.18.0', '2.45'), all('15'));
  await requireVersions(host('3.5.30', '1.24.1', '2.55.1'), all('17'));
  await requireVersions(host('3.5.30', '1.22.0', '2.50'), all('16'));
});

it('an etcd whose access control does not hold begins no cluster, but can enter one', async () => {
  for (const version of ['3.4.23', '3.4.30', '3.5.16', '3.5.29', '3.6.10']) {
    const programs = host(version, '1.26.0', '2.60.0');
    await assert.rejects(requireVersions(programs, all('18')), /known bypasses.*pgcm\.deb/);
    assert.match(await requireVersions(programs, all('18'), 'existing'), /^Warning: .*pgcm update-setup/);
  }
  for (const version of ['3.5.30', '3.5.32', '3.6.13', '3.7.0'])
    assert.match(await requireVersions(host(version, '1.26.0', '2.60.0'), all('18')), /^Note: .* watch/);
});

it("a member's etcd counts, and not a newer one that the package has brought", async () => {
  const etcdOf = async (files: Readonly<Record<string, string>>, isMember: boolean) => {
    const run = (program: string): Promise<string> =>
      (program === 'test' ? isMember : program in files)
        ? Promise.resolve(`etcd Version: ${files[program]}`)
        : Promise.reject(new Error('not found'));
    return (await installedVersions({ run }, { etcd: true })).etcd;
  };
  const installed = { '/usr/bin/etcd': '3.4.23', '/usr/lib/pgcm/etcd/etcd': '3.6.14' };
  assert.equal(await etcdOf(installed, false), '3.6.14');
  assert.equal(await etcdOf(installed, true), '3.4.23');
  assert.equal(await etcdOf({ ...installed, '/usr/lib/pgcm/etcd-in-use/etcd': '3.5.30' }, true), '3.5.30');
});

it("a member follows etcd's rules for upgrades", () => {
  const beside = (version: string, ...others: readonly string[]): string =>
    etcdConflict(
      version,
      others.map((one, at) => ({ name: `pg0${at + 1}`, version: one })),
    ) ?? 'fits';
  assert.equal(beside('3.5.30', '3.4.23'), 'fits');
  assert.equal(beside('3.4.23', '3.5.30', '3.4.30'), 'fits');
  assert.equal(beside('3.5.16', '3.5.30'), 'fits');
  assert.equal(beside('3.6.14', '3.5.26', '3.6.1'), 'fits');
  assert.match(beside('3.4.23', '3.5.30'), /older than etcd 3\.5\.30 on pg01/);
  assert.match(beside('3.6.14', '3.5.30', '3.4.23'), /more than one minor version .* on pg02/);
  assert.match(beside('3.6.14', '3.5.30', '3.5.25'), /needs 3\.5\.26 .* on pg02/);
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
  await requireVersions(host('3.5.33', '1.18.0', undefined), all('17'));
});

it('a program that the host will not use may have any version', async () => {
  await requireVersions(host('3.3.25', '1.18.0', '2.37'), { bouncer: true });
});

it('a bad version is refused, an untested one gets a note, and a tested one nothing', async () => {
  const withBouncer = (version: string) => requireVersions(host('3.5.33', version, '2.60.0'), all('18'));
  for (const version of ['1.25.1', '1.25.2'])
    await assert.rejects(withBouncer(version), /lock a role out.*install PgBouncer 1\.26 or later/);
  for (const version of ['1.25.0', '1.180.0', '2.0'])
    assert.match(await withBouncer(version), /^Note: pgcm is not tested with PgBouncer .*\n$/);
  assert.equal(await withBouncer('1.26.0'), '');
});

it('each refusal names a command', async () => {
  await assert.rejects(
    requireVersions(host('3.3.25', '1.16.1', '2.37'), all('14')),
    /apt install pgbouncer.*apt install \.\/pgcm\.deb.*apt install pgbackrest/,
  );
});

it('an existing cluster accepts PgBouncer 1.25.1 with a warning, but not one that cannot work', async () => {
  const enter = (version: string) =>
    requireVersions(host('3.5.33', version, '2.60.0'), all('18'), 'existing');
  assert.match(await enter('1.25.1'), /^Warning: PgBouncer 1\.25\.1 can lock a role out.*apt install/);
  await assert.rejects(enter('1.16.1'), /cannot spread readers/);
});

it('the bugs and limits of a pgBackRest that earlier releases accepted are named, and not refused', async () => {
  const check = (version: string, postgres: string) =>
    requireVersions(host('3.5.33', '1.26.0', version), all(postgres));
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
    const found = versionFindings('pg01', await installedVersions(having(bad), programs));
    assert.deepEqual(
      found.map(({ kind }) => kind),
      ['bad-version'],
    );
    assert.match(postgresFault(bad) ?? '', advice);
    assert.equal(await requireVersions(having(good), programs), '');
    assert.equal(postgresFault(good), undefined);
    assert.deepEqual(versionFindings('pg01', programs), []);
  }
});

it('a client is no server', async (test) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-versions-'));
  test.after(() => rmSync(folder, { recursive: true }));
  for (const file of ['16/bin/postgres', '17/bin/postgres', '18/bin/psql']) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), '');
  }
  assert.deepEqual(await installedPostgres(folder), ['17', '16']);
});

it('the chosen version must be that of the data, if there is any', () => {
  assert.equal(wantedPostgres('18', {}), '18');
  for (const bound of [{ earlierRun: '17' }, { takeover: '17' }, { backup: '17' }]) {
    assert.equal(wantedPostgres(undefined, bound), '17');
    assert.equal(wantedPostgres('17', bound), '17');
    assert.throws(() => wantedPostgres('18', bound), /has PostgreSQL 17, not 18/);
  }
});

it('the manual has the table of versions', () => {
  const page = readFileSync(packageFile('docs', 'install.md'), 'utf8');
  assert.ok(page === withVersionTable(page), 'run `node scripts/update-docs.mjs`');
});
