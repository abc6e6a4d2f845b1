import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { repository } from '../../playground/paths.js';
import { platformOf } from '../../src/domain/platform/platforms.js';
import { unitsOf } from '../../src/setup/rhel/units.js';

export const needsRealTime = 'a test runs the lint rule';

it('tells the platform from os-release', () => {
  const systems = {
    rhel: [
      'ID="rhel"\nID_LIKE="fedora"',
      'ID="rocky"\nID_LIKE="rhel centos fedora"',
      'ID="ol"\nID_LIKE="fedora"',
    ],
    debian: ['ID=debian', 'ID=ubuntu\nID_LIKE=debian', 'NAME="not rhel"\nID=arch', ''],
  };
  for (const [name, texts] of Object.entries(systems))
    for (const text of texts) assert.equal(platformOf(`VERSION_ID="9"\n${text}\n`).name, name, text);
});

it("lint finds a platform's names in code, but not in comments", (test) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-platform-'));
  test.after(() => rmSync(folder, { recursive: true }));
  const lines = [
    '// apt install pgbackrest',
    'const a = `/usr/lib/postgresql/${version}/bin`;',
    "const b = 'Run: dnf install pgbackrest';",
    String.raw`const c = /^\/var\/lib\/pgsql/;`,
    "const d = 'an adapter for /var/run/postgresql';",
  ];
  writeFileSync(join(folder, 'code.ts'), lines.join('\n'));
  const rule = join(repository, 'scripts/test/platform-names.mjs');
  const { status, stdout } = spawnSync(process.execPath, [rule, folder], { encoding: 'utf8' });
  assert.equal(status, 1);
  assert.deepEqual(stdout.match(/(?<=code\.ts:)\d+/g), ['2', '3', '4']);
});

it("on RHEL, pgcm claims only the units of its own data, and its version's unit if that has none", async () => {
  const folders: Readonly<Record<string, string>> = {
    'postgresql-16.service': '/pgcm-test/own/',
    'postgresql-17.service': '/pgcm-test/17/',
    'postgresql-17-other.service': '/pgcm-test/other',
    'postgresql-18.service': '/pgcm-test/18/',
  };
  const run = (_: string, args: readonly string[]): Promise<string> =>
    Promise.resolve(
      args[0] === 'show'
        ? `PGDATA=${folders[args.at(-1) ?? '']} PG_OOM_ADJUST_VALUE=0`
        : Object.keys(folders).join(' disabled disabled\n'),
    );
  const server = { postgres: '17', place: { dataDirectory: '/pgcm-test/own', configFile: '', port: 5432 } };
  const having = (...files: readonly string[]): Promise<unknown> =>
    unitsOf({ run, exists: (path) => Promise.resolve(files.includes(path)) }, server);
  assert.deepEqual(await having(), { own: ['postgresql-16.service'], spare: ['postgresql-17.service'] });
  assert.deepEqual(await having('/pgcm-test/17/PG_VERSION'), { own: ['postgresql-16.service'], spare: [] });
});
