import assert from 'node:assert/strict';
import { execFileSync, spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, describe, it } from 'node:test';
import { Client } from 'pg';
import { repository } from '../../playground/paths.js';
import { pgbouncerProgram } from './binaries.js';
import { startPgBouncer } from './pgbouncer-server.js';

const output = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: 'utf8', timeout: 60_000 }).trim();

const architecture = output('dpkg', '--print-architecture');
const file = join(repository, `dist/pgbouncer_bpo12_${architecture}.deb`);

describe('the backport of PgBouncer for Debian 12', () => {
  it("can pool prepared statements, unlike Debian 12's own version", async () => {
    const canPool = async (version: 'new' | 'old'): Promise<boolean> => {
      const server = await startPgBouncer({ databases: '', version });
      try {
        return (await server.console('SHOW CONFIG')).some((row) => row['key'] === 'max_prepared_statements');
      } finally {
        await server.stop();
      }
    };
    assert.deepEqual([await canPool('new'), await canPool('old')], [true, false]);
  });

  it('refuses a search_path that a pooled client would lose', async (test) => {
    const server = await startPgBouncer({ databases: '', version: 'new' });
    test.after(() => server.stop());
    const login = { host: '127.0.0.1', port: server.port, user: 'pgbouncer', database: 'pgbouncer' };
    const client = new Client({ ...login, options: '-c search_path=shop' });
    test.after(() => client.end());
    await assert.rejects(client.connect(), /unsupported startup parameter.*search_path/);
  });

  it("has the features of Debian's build", () => {
    const features = (version: 'new' | 'old'): readonly string[] =>
      output(pgbouncerProgram(version), '--version').split('\n').slice(1);
    assert.deepEqual(features('new'), features('old'));
    assert.ok(features('new').includes('systemd: yes'));
  });

  it("replaces Debian 12's package, and is replaced by every revision of a distribution's package of that release", () => {
    const version = output('dpkg-deb', '--field', file, 'Version');
    assert.doesNotThrow(() => output('dpkg', '--compare-versions', version, 'gt', '1.21'));
    assert.doesNotThrow(() =>
      output('dpkg', '--compare-versions', version, 'lt', version.replace(/-.*/, '-1')),
    );
  });
});

describe('building the backport without a network, as contract tests have none', () => {
  const cache = mkdtempSync(join(tmpdir(), 'pgcm-backport-'));
  after(() => rmSync(cache, { recursive: true }));

  const provide = (): SpawnSyncReturns<string> => {
    const script = `import { backport } from './scripts/package/pgbouncer/backport.mjs';
      import { providePgbouncer } from './scripts/package/pgbouncer/provide.mjs';
      console.log(providePgbouncer(backport, { looksForUpdate: true }));`;
    const env = { ...process.env, XDG_CACHE_HOME: cache };
    const options = { cwd: repository, env, encoding: 'utf8', timeout: 120_000 } as const;
    return spawnSync(process.execPath, ['--input-type=module', '--eval', script], options);
  };

  it('fails with the reason', () => {
    const { status, stderr } = provide();
    assert.notEqual(status, 0);
    assert.match(stderr, /PgBouncer for Debian 12 could not be built:[^]*Failed to fetch/);
  });

  it('uses an earlier build, and warns that it may be outdated', () => {
    const build = join(cache, 'pgcm/pgbouncer', architecture, output('dpkg-deb', '--field', file, 'Version'));
    mkdirSync(build, { recursive: true });
    copyFileSync(file, join(build, 'pgbouncer.deb'));
    for (const name of ['new', 'old'] as const) copyFileSync(pgbouncerProgram(name), join(build, name));
    const { stdout, stderr } = provide();
    assert.equal(stdout.trim(), file, stderr);
    assert.match(stderr, /may lack security updates/);
  });
});
