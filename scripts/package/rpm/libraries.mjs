// Finds the libraries that the programs in the RPM need from the host, and checks that RHEL 9 has them.
import { closeSync, openSync, readSync } from 'node:fs';
import { basename, relative } from 'node:path';
import { filesBelow } from '../../lib/checkout.mjs';
import { Problem } from '../../lib/problem.mjs';
import { run } from '../run.mjs';

/** The packages of RHEL 9 that Node.js and etcd may use, with the newest version of each set of symbols. */
const ofRhel9 = [
  {
    libraries: /^(lib(c|m|dl|rt|pthread|resolv)\.so\.\d|ld-linux)/,
    name: 'glibc >= 2.34',
    newest: { GLIBC: '2.34' },
  },
  { libraries: /^libstdc\+\+\.so\.6$/, name: 'libstdc++', newest: { GLIBCXX: '3.4.29', CXXABI: '1.3.13' } },
  { libraries: /^libgcc_s\.so\.1$/, name: 'libgcc', newest: { GCC: '7.0.0' } },
  { libraries: /^libatomic\.so\.1$/, name: 'libatomic', newest: { LIBATOMIC: '1.2' } },
];

/**
 * @returns the packages that the programs below `root` require
 * @throws Problem if one of them would not run on RHEL 9
 */
export function requiredPackages(root) {
  const programs = filesBelow(root).filter(isElf);
  const own = programs.map((path) => basename(path));
  const required = new Set();
  for (const program of programs) {
    for (const [library, versions] of needsOf(program)) {
      if (own.includes(library)) continue;
      const found = ofRhel9.find(({ libraries }) => libraries.test(library));
      const lacking = found === undefined ? library : versions.find((one) => !hasVersion(found.newest, one));
      if (lacking !== undefined)
        throw new Problem(`/${relative(root, program)} needs ${lacking}, which RHEL 9 lacks`);
      required.add(found.name);
    }
  }
  return [...required];
}

function hasVersion(newest, wanted) {
  const [, set, version] = /^([A-Z]+)_([\d.]+)$/.exec(wanted) ?? [];
  return set in newest && version.localeCompare(newest[set], 'en', { numeric: true }) <= 0;
}

/** Each library, with the versions of symbols that the program needs from it. */
function needsOf(program) {
  const text = run('readelf', ['--dynamic', '--version-info', '--wide', program], { LC_ALL: 'C' });
  const needs = new Map(text.matchAll(/\(NEEDED\).*\[(.*)\]/g).map(([, name]) => [name, []]));
  const section = /^Version needs section[^]*?(?=\n\n|(?![^]))/m.exec(text)?.[0] ?? '';
  for (const part of section.split('File: ').slice(1))
    needs.set(part.split(' ')[0], part.match(/(?<=Name: )\S+/g) ?? []);
  return needs;
}

function isElf(path) {
  const [file, start] = [openSync(path), Buffer.alloc(4)];
  readSync(file, start);
  closeSync(file);
  return start.toString('latin1') === '\x7fELF';
}
