// Debian 12 has PgBouncer 1.18, which cannot pool prepared statements. This file builds a backport: a later package, with
// the program compiled for Debian 12. It also runs on Debian 13 and Ubuntu.
import { createHash } from 'node:crypto';
import { copyFileSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { inRepository } from '../../lib/checkout.mjs';
import { Problem } from '../../lib/problem.mjs';
import { ownArchitecture } from '../architectures.mjs';
import { run } from '../run.mjs';
import { Archive } from './archive.mjs';
import { compile, librariesOf, libraryPackages, toolPackages, unpackTools } from './compile.mjs';
import { debian13, debianUnstable } from './origins.mjs';

/** @type {import('./provide.mjs').Variant} */
export const backport = {
  title: 'PgBouncer for Debian 12',
  // Debian 13's comes last even if it is patched, because apt would not take it on a host that has a later release.
  origins: (makers) => [debianUnstable, ...makers, debian13],
  suffix: '~bpo12+2',
  file: 'pgbouncer_bpo12',
  // The backport's program, and Debian 12's own.
  programs: ['new', 'old'],
  withoutIt: [
    'Install pgcm without that file: apt install ./pgcm.deb',
    'Hosts then get the PgBouncer of their distribution. On Debian 12, most drivers then need the session endpoint: see docs/connect.md',
  ],
  build,
};

const program = 'usr/sbin/pgbouncer';

/** @returns a folder with the files pgbouncer.deb, new and old */
function build({ origin, deb, version }, ownVersion, work) {
  const { architecture } = origin;
  origin.update(['deb', 'deb-src']);
  const source = origin.downloadSource('pgbouncer', version);
  const debian12 = openDebian12(work, architecture);
  const builder = architecture === ownArchitecture ? debian12 : openDebian12(work, ownArchitecture);
  const debs = new Set([
    ...debian12.downloadWithDependencies(libraryPackages),
    ...builder.downloadWithDependencies(toolPackages(architecture)),
  ]);
  const tools = unpackTools([...debs], join(work, 'tools'), architecture);
  const compiled = compile(source, join(work, 'source'), tools);

  const [old, root, result] = ['old', 'root', 'result'].map((name) => join(work, name));
  run('dpkg-deb', ['--raw-extract', debian12.download('pgbouncer'), old]);
  run('dpkg-deb', ['--raw-extract', deb, root]);
  // The backport takes its library dependencies from Debian 12's package. That is right only for the same libraries.
  const [needed, known] = [compiled, join(old, program)].map((file) => librariesOf(file, tools).join(' '));
  if (needed !== known) {
    throw new Problem(`the new program needs the libraries ${needed}, but Debian 12's needs ${known}`);
  }
  copyFileSync(compiled, join(root, program));
  const sum = createHash('md5').update(readFileSync(compiled)).digest('hex');
  edit(join(root, 'DEBIAN/md5sums'), (text) => text.replace(new RegExp(`^\\w+(?= +${program}$)`, 'm'), sum));
  edit(join(root, 'DEBIAN/control'), (text) =>
    backportControl(ownVersion, text, readFileSync(join(old, 'DEBIAN/control'), 'utf8')),
  );

  mkdirSync(result);
  run('dpkg-deb', ['--root-owner-group', '-Zxz', '--build', root, join(result, 'pgbouncer.deb')]);
  debian12.requireInstallable(join(result, 'pgbouncer.deb'));
  copyFileSync(compiled, join(result, 'new'));
  copyFileSync(join(old, program), join(result, 'old'));
  return result;
}

function openDebian12(work, architecture) {
  const archive = new Archive(join(work, `bookworm-${architecture}`), 'bookworm', architecture);
  archive.update(['deb']);
  return archive;
}

/** The control file of the backport, from the control files of the later package and of Debian 12's. */
function backportControl(version, later, debian12) {
  const dependencies = (text) => /^Depends: (.*)$/m.exec(text)[1].split(', ');
  const isLibrary = (name) => name.startsWith('lib');
  const depends = [
    ...dependencies(later).filter((name) => !isLibrary(name)),
    ...dependencies(debian12).filter(isLibrary),
  ];
  const [maintainer] = /^Maintainer: .*$/m.exec(readFileSync(inRepository('package/control'), 'utf8'));
  return later
    .replace(/^Version: .*$/m, `Version: ${version}`)
    .replace(/^Maintainer: .*$/m, (line) => `${maintainer}\nOriginal-${line}`)
    .replace(/^Depends: .*$/m, `Depends: ${depends.join(', ')}`);
}

function edit(file, change) {
  writeFileSync(file, change(readFileSync(file, 'utf8')));
}
