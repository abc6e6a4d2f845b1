// Compiles PgBouncer with Debian 12's compiler and libraries. They are unpacked into a folder, so the result does not
// depend on this machine, which needs no compiler of its own. For another architecture, it uses Debian's cross-compiler.
import {
  lstatSync,
  mkdirSync,
  readFileSync,
  readlinkSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { availableParallelism } from 'node:os';
import { join } from 'node:path';
import { filesBelow } from '../../lib/checkout.mjs';
import { Problem } from '../../lib/problem.mjs';
import { architectures, ownArchitecture } from '../architectures.mjs';
import { run } from '../run.mjs';

/** The packages of the hosts' architecture. */
export const libraryPackages = [
  ...['libc6-dev', 'libc-ares-dev', 'libevent-dev'],
  ...['libpam0g-dev', 'libssl-dev', 'libsystemd-dev'],
];

/** The packages of this machine's architecture that compile for `architecture`. */
export function toolPackages(architecture) {
  const crossCompiler = `gcc-${architectures[architecture].triplet.replace('_', '-')}`;
  return [architecture === ownArchitecture ? 'gcc' : crossCompiler, 'make', 'patch', 'pkgconf', 'xz-utils'];
}

const ownTriplet = architectures[ownArchitecture]?.triplet;

/** The hardening that Debian 12's dpkg-buildflags asks for. */
const flags = {
  CFLAGS: '-O2 -fstack-protector-strong -Wformat -Werror=format-security',
  CPPFLAGS: '-D_FORTIFY_SOURCE=2',
  LDFLAGS: '-Wl,-z,relro -Wl,-z,now',
};

/**
 * Unpacks the .deb files of a compiler and of libraries into `root`. A later file replaces the programs of an earlier one.
 * @param {string} architecture what the compiler compiles for
 * @returns the environment in which these programs are used
 */
export function unpackTools(debs, root, architecture) {
  const { triplet } = architectures[architecture];
  for (const deb of debs) run('dpkg-deb', ['--extract', deb, root]);
  // An absolute link would lead to the library of this machine.
  for (const link of filesBelow(root).filter((file) => lstatSync(file).isSymbolicLink())) {
    const target = readlinkSync(link);
    if (!target.startsWith('/')) continue;
    rmSync(link);
    symlinkSync(join(root, target), link);
  }
  // Only the unpacked programs may load the unpacked libraries. The shell of this machine may need newer ones.
  const withLibraries = `LD_LIBRARY_PATH="$SYSROOT/usr/lib/${ownTriplet}" PATH="$SYSROOT/usr/bin:$PATH" exec`;
  const wrappers = {
    gcc: `${withLibraries} ${triplet}-gcc --sysroot="$SYSROOT"`,
    'pkg-config': `${withLibraries} pkgconf`,
    ...Object.fromEntries(
      ['ar', 'readelf', 'strip'].map((name) => [name, `${withLibraries} ${triplet}-${name}`]),
    ),
    ...Object.fromEntries(['make', 'patch', 'xz'].map((name) => [name, `exec "$SYSROOT/usr/bin/${name}"`])),
  };
  const folder = join(root, 'wrappers');
  mkdirSync(folder);
  for (const [name, command] of Object.entries(wrappers)) {
    writeFileSync(join(folder, name), `#!/bin/sh\n${command} "$@"\n`, { mode: 0o755 });
  }
  return {
    ...flags,
    ...{ CC: 'gcc', LC_ALL: 'C', PATH: `${folder}:/usr/bin:/bin`, SYSROOT: root, TRIPLET: triplet },
    // For a cross-compiler, `configure` would prefer this machine's programs with the triplet in their names.
    ...{ AR: 'ar', STRIP: 'strip', PKG_CONFIG: 'pkg-config' },
    PKG_CONFIG_SYSROOT_DIR: root,
    PKG_CONFIG_LIBDIR: join(root, 'usr/lib', triplet, 'pkgconfig'),
    // These variables would add the headers and libraries of this machine.
    ...{ CPATH: undefined, C_INCLUDE_PATH: undefined, LIBRARY_PATH: undefined, PKG_CONFIG_PATH: undefined },
  };
}

/**
 * Applies Debian's patches, and compiles with the features that Debian's rules choose. LDAP is left out, because no
 * version of its library is in both Debian 12 and 13.
 * @returns the path of the program
 */
export function compile({ upstream, debian }, folder, tools) {
  const inSource = (program, args) => run(program, args, tools, folder);
  const read = (name) => readFileSync(join(folder, name), 'utf8');
  mkdirSync(folder);
  inSource('tar', ['--extract', '--no-same-owner', '--strip-components=1', '--file', upstream]);
  inSource('tar', ['--extract', '--no-same-owner', '--file', debian]);
  for (const name of read('debian/patches/series').match(/^[^#\s]+/gm) ?? []) {
    const patch = `debian/patches/${name}`;
    // Debian generates the script `configure` anew. This build uses the one in the source, so it would miss the patch.
    if (/^\+\+\+ \S+\.(ac|m4)\b/m.test(read(patch))) {
      throw new Problem(`Debian's patch ${name} needs autoconf, which this build does not run`);
    }
    inSource('patch', ['--strip=1', '--fuzz=0', '--batch', '--input', patch]);
  }
  writeFileSync(join(folder, 'src/varcache.c'), withoutSearchPath(read('src/varcache.c')));
  const features = read('debian/rules').match(/--(with|without|enable|disable)-(?!ldap)[\w=-]+/g) ?? [];
  inSource('./configure', [`--build=${ownTriplet}`, `--host=${tools.TRIPLET}`, ...features]);
  inSource('make', [`--jobs=${availableParallelism()}`, 'pgbouncer']);
  inSource('strip', ['--strip-unneeded', 'pgbouncer']);
  return join(folder, 'pgbouncer');
}

/**
 * Since 1.26, PgBouncer always accepts search_path in a connection string. PostgreSQL before 18 does not report that the
 * reset has undone it, so a pooled client would lose it silently after its first transaction. Off the built-in list, it
 * is refused as in 1.24, unless track_extra_parameters has it.
 */
function withoutSearchPath(source) {
  return source.replace(/^\s*"search_path",\n/m, '');
}

/** The shared libraries that a program needs, sorted. */
export function librariesOf(program, tools) {
  const dynamic = run('readelf', ['--dynamic', '--wide', program], tools);
  return [...dynamic.matchAll(/\(NEEDED\).*\[(lib.*)\]/g)]
    .map(([, name]) => name)
    .sort((one, other) => one.localeCompare(other));
}
