import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { repository } from '../../playground/paths.js';
import { pgbouncerProgram } from './binaries.js';
import { startPgBouncer } from './pgbouncer-server.js';

const output = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: 'utf8', timeout: 60_000 }).trim();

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

  it("has the features of Debian's build", () => {
    const features = (version: 'new' | 'old'): readonly string[] =>
      output(pgbouncerProgram(version), '--version').split('\n').slice(1);
    assert.deepEqual(features('new'), features('old'));
    assert.ok(features('new').includes('systemd: yes'));
  });

  it("replaces Debian 12's package, and is replaced by Debian 13's", () => {
    const file = join(repository, `dist/pgbouncer_bpo12_${output('dpkg', '--print-architecture')}.deb`);
    const version = output('dpkg-deb', '--field', file, 'Version');
    assert.doesNotThrow(() => output('dpkg', '--compare-versions', version, 'gt', '1.21'));
    assert.doesNotThrow(() =>
      output('dpkg', '--compare-versions', version, 'lt', version.replace(/~bpo12.*/, '')),
    );
  });
});
