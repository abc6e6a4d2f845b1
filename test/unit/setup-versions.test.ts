import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { it } from 'node:test';
import { withVersionTable } from '../../scripts/docs/versions.js';
import { etcdConflict, knownHoles, versionProblems, versionTable } from '../../src/domain/checks/versions.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { installedPostgres } from '../../src/setup/host.js';
import { wantedPostgres } from '../../src/setup/init/postgres-version.js';
import { installedVersions, requireVersions } from '../../src/setup/versions.js';
import { all, host } from '../fakes/versions.js';
import { debian } from '../../src/domain/platform/debian.js';

it("the versions of Debian 12 and 13, and of Ubuntu 24.04, are accepted with pgcm's etcd", async () => {
  await requireVersions(host('3.5.30', '1.18.0', '2.45'), all('15'));
  await requireVersions(host('3.5.30', '1.24.1', '2.55.1'), all('17'));
  await requireVersions(host('3.5.30', '1.22.0', '2.50'), all('16'));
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

it('a program that the host will not use may have any version', async () => {
  await requireVersions(host('3.3.25', '1.18.0', '2.37'), { bouncer: true });
});

it('each version is judged by the first row of the table that it matches', () => {
  for (const [versions, severity, code, fixed] of [
    [{ etcd: '3.3.25' }, 'refused', 'version-has-bug', '3.4'],
    [{ etcd: '3.5.29' }, 'refused in a new cluster', 'version-has-bug', '3.5.30'],
    [{ etcd: '3.6.13' }, 'note', 'version-has-rare-bug', '3.6.18'],
    [{ etcd: '3.5.36' }, 'note', 'version-has-rare-bug', '3.5.37'],
    [{ etcd: '3.7.4' }, 'note', 'version-has-rare-bug', '3.7.5'],
    [{ pgbouncer: '1.24.1' }, 'note', 'version-has-rare-bug', '1.26.2'],
    [{ pgbouncer: '1.26.1' }, 'note', 'version-has-rare-bug', '1.26.2'],
    [{ pgbouncer: '1.25.1' }, 'refused in a new cluster', 'version-has-bug', '1.26'],
    [{ pgbouncer: '1.180.0' }, 'note', 'version-not-tested', undefined],
    [{ pgbackrest: '2.45', postgres: '17' }, 'refused', 'version-has-bug', '2.52'],
    [{ pgbackrest: '2.58.0', postgres: '19' }, 'warning', 'version-has-bug', '2.59'],
    [{ postgres: '17.4' }, 'refused', 'version-has-bug', '17.5'],
  ] as const)
    assert.deepEqual(
      versionProblems('pg01', versions, debian).map((one) => [
        one.severity,
        one.finding.code,
        one.finding.values['fixed'],
      ]),
      [[severity, code, fixed]],
    );
});

it('a hole is known until its fix, or until a changelog names all its CVEs', () => {
  const fixes = (...args: Parameters<typeof knownHoles>) => knownHoles(...args).map(({ fixed }) => fixed);
  const cves = versionTable.pgbouncer.bad.flatMap(({ hole = [] }) => hole);
  assert.deepEqual(fixes('pgbouncer', '1.25.1'), ['1.26.2', '1.26.1']);
  assert.deepEqual(fixes('pgbouncer', '1.26.2'), []);
  assert.deepEqual(fixes('pgbouncer', '1.24.1', cves.join(' ')), []);
  assert.deepEqual(fixes('pgbouncer', '1.24.1', cves.slice(1).join(' ')), ['1.26.2']);
  assert.deepEqual(fixes('etcd', '3.5.30', cves.join(' ')), ['3.5.37']);
  for (const release of ['3.5.37', '3.6.18', '3.7.5']) assert.deepEqual(fixes('etcd', release), []);
});

it('an existing cluster accepts a version that a new one refuses, but not one that cannot work', async () => {
  const enter = (version: string, cluster: 'new' | 'existing') =>
    requireVersions(host('3.5.33', version, '2.60.0'), all('18'), cluster);
  await assert.rejects(enter('1.25.1', 'new'), { code: 'refused' });
  assert.notEqual(await enter('1.25.1', 'existing'), '');
  await assert.rejects(enter('1.16.1', 'existing'), { code: 'refused' });
});

it('a client is no server', async (test) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-versions-'));
  test.after(() => rmSync(folder, { recursive: true }));
  for (const file of ['16/bin/postgres', '17/bin/postgres', '18/bin/psql']) {
    mkdirSync(dirname(join(folder, file)), { recursive: true });
    writeFileSync(join(folder, file), '');
  }
  assert.deepEqual(await installedPostgres((version) => join(folder, version)), ['17', '16']);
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
