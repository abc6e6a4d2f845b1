import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { after, it } from 'node:test';
import { rpmPackage } from '../../playground/hosts/installed.js';
import { repository } from '../../playground/paths.js';

const scratch = mkdtempSync(join(tmpdir(), 'pgcm-rpm-'));
after(() => rmSync(scratch, { recursive: true }));

const OF_GLIBC = /^(lib(c|m|dl|rt|pthread|resolv)\.so\.\d|ld-linux)/;

it("every program in the RPM needs only its own libraries, and RHEL 9's glibc", async () => {
  const root = mkdtempSync(join(scratch, 'root-'));
  execFileSync('sh', ['-c', 'rpm2archive - <"$0" | tar -xz -C "$1"', await rpmPackage(), root]);
  const programs = readdirSync(root, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
    .filter((path) => readFileSync(path).toString('latin1', 1, 4) === 'ELF');
  const own = programs.map((path) => basename(path));
  assert.ok(own.includes('node') && own.includes('etcd'), own.join());
  const minors = programs.flatMap((path) => {
    const headers = execFileSync('objdump', ['--private-headers', path], { encoding: 'utf8' });
    for (const library of headers.match(/(?<=NEEDED +)\S+/g) ?? [])
      assert.ok(own.includes(library) || OF_GLIBC.test(library), `${path} needs ${library}`);
    const needed = headers.split('Version References:')[1] ?? '';
    // Such a name, like GLIBC_ABI_DT_RELR, stands for a later glibc.
    assert.doesNotMatch(needed, /GLIBC_[A-Z]/, path);
    return needed.match(/(?<=GLIBC_2\.)\d+/g)?.map(Number) ?? [];
  });
  assert.notEqual(minors.length, 0);
  assert.ok(Math.max(...minors) <= 34, `a program needs glibc 2.${Math.max(...minors)}`);
});

it('the build refuses a program that needs a later glibc, or another library', () => {
  const check = (from: string | RegExp, to: string): string => {
    const root = mkdtempSync(join(scratch, 'root-'));
    writeFileSync(join(root, 'program'), readFileSync('/bin/true', 'latin1').replaceAll(from, to), 'latin1');
    const code = `import { requiredPackages } from './scripts/package/rpm/libraries.mjs';
      try { console.log(requiredPackages(process.argv[1]).join()); } catch (error) { console.log(error.message); }`;
    return spawnSync(process.execPath, ['--eval', code, root], { cwd: repository, encoding: 'utf8' }).stdout;
  };
  assert.equal(check(/GLIBC_2\.[3-9]\d/g, 'GLIBC_2.34'), 'glibc >= 2.34\n');
  assert.match(check(/GLIBC_2\.[3-9]\d/g, 'GLIBC_2.35'), /^\/program needs GLIBC_2\.35/);
  assert.match(check('libc.so.6', 'libq.so.6'), /^\/program needs libq\.so\.6/);
});
