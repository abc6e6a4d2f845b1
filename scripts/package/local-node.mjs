// A Node.js of this machine, for the Debian package. This needs neither micromamba nor binutils.
import { spawnSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, readFileSync, realpathSync, symlinkSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { inRepository } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say } from '../lib/say.mjs';
import { condaParts } from './conda-node.mjs';
import { isInstalled, run } from './run.mjs';

/** The caller's environment must not help Node.js to start, because the hosts will not have it. */
const plain = { LD_LIBRARY_PATH: '', LD_PRELOAD: '', NODE_OPTIONS: '', LC_ALL: 'C' };

/**
 * @param {string} program the real path of `node`
 * @returns {import('./node.mjs').NodeSource}
 */
export function localNode(program) {
  const version = run(program, ['--version']).trim().slice(1);
  // Debian splits Node.js into a library and many JavaScript files at fixed paths. A copy would not work.
  const isDebians = librariesOf(program).some(({ name, path }) => /^libnode\./.test(name) && ownerOf(path));
  if (isDebians) {
    return {
      description: `depends on Debian's package nodejs, as ${program} (Node.js ${version}) cannot be copied. So the hosts need Debian 13`,
      addTo: (target) => link(program, target),
    };
  }
  return {
    description: `contains Node.js ${version} from ${program}`,
    version,
    addTo: (target) => copy(program, version, target),
  };
}

function link(program, target) {
  mkdirSync(join(target, 'bin'), { recursive: true });
  symlinkSync(program, join(target, 'bin/node'));
  const { engines } = JSON.parse(readFileSync(inRepository('package.json'), 'utf8'));
  return { parts: [], depends: [`nodejs (>= ${engines.node.replace('>=', '')})`] };
}

/** Copies Node.js, and the libraries that came with it. Libraries from Debian packages become dependencies. */
function copy(program, version, target) {
  const prefix = dirname(dirname(program));
  const own = librariesOf(program).filter(({ path }) => path !== undefined && ownerOf(path) === undefined);
  const files = [['bin/node', program], ...own.map(({ name, path }) => [`lib/${name}`, path])];
  for (const [name, source] of files) {
    mkdirSync(dirname(join(target, name)), { recursive: true });
    copyFileSync(source, join(target, name));
  }
  const names = files.map(([name]) => name);
  if (isInstalled('strip')) run('strip', ['--strip-unneeded', ...names.map((name) => join(target, name))]);
  const depends = dependenciesOfCopy(program, target);
  run(join(target, 'bin/node'), ['--eval', 'require("node:tls")'], plain);
  const parts = existsSync(join(prefix, 'conda-meta'))
    ? condaParts(prefix, names)
    : [{ name: `Node.js ${version}`, licence: 'MIT', texts: licencesOf(program) }];
  return { parts, depends };
}

/** @throws Problem if the copy needs a library that is neither in `target` nor in a Debian package */
function dependenciesOfCopy(program, target) {
  const copied = join(target, 'bin/node');
  const owners = librariesOf(copied)
    .filter(({ path }) => path === undefined || relative(realpathSync(target), path).startsWith('..'))
    .map(({ name, path }) => {
      const owner = path && ownerOf(path);
      if (owner) return owner;
      throw unsuitable(program, `it needs the library ${path ?? name}, which the hosts would not have`);
    });
  const needs = ldd('--verbose', copied).split(/^\t(?=\/.*:$)/m);
  // Only the copied files count. Debian's libraries declare their own dependencies.
  const minors = needs
    .filter((section) => section.startsWith(target))
    .flatMap((section) => [...section.matchAll(/\(GLIBC_2\.(\d+)/g)].map(([, minor]) => Number(minor)));
  const others = [...new Set(owners)].filter((name) => name !== 'libc6');
  return [`libc6 (>= 2.${Math.max(28, ...minors)})`, ...others];
}

/** The shared libraries that a program loads. `path` is the real path, or undefined if the library is not found. */
function librariesOf(program) {
  return [...ldd(program).matchAll(/^\t([^/\s]+) => (?:not found|(.+) \(0x)/gm)].map(([, name, path]) => ({
    name,
    path: path && realpathSync(path),
  }));
}

/** Ignores the exit status, because ldd fails for a program that is linked statically. */
function ldd(...args) {
  const { stdout, error } = spawnSync('ldd', args, { encoding: 'utf8', env: { ...process.env, ...plain } });
  if (error !== undefined) throw new Problem(`cannot start ldd: ${error.message}`);
  return stdout;
}

/** The Debian package that contains a file, or undefined. */
function ownerOf(path) {
  if (path === undefined || !path.startsWith('/usr/lib/')) return undefined;
  // Debian 12 lists some files of /usr/lib under /lib.
  const paths = [path, path.slice('/usr'.length)];
  const { stdout } = spawnSync('dpkg-query', ['--search', ...paths], { encoding: 'utf8' });
  return /^([a-z0-9][a-z0-9+.-]*)(:\w+)?: /m.exec(stdout ?? '')?.[1];
}

/** The licence file of Node.js also has the licences of the libraries that are built into Node.js. */
function licencesOf(program) {
  const prefix = dirname(dirname(program));
  const places = [
    'LICENSE',
    ...['node', 'nodejs'].flatMap((name) => [`share/doc/${name}/LICENSE`, `share/doc/${name}/copyright`]),
  ].map((place) => join(prefix, place));
  const isOfNode = (path) => existsSync(path) && readFileSync(path, 'utf8').includes('Node.js');
  const found = places.find(isOfNode);
  if (found !== undefined) return [found];
  // Some installers and container images leave the file out. The package works without it.
  say(
    `warning: there is no licence file for ${program}, such as ${places[0]}. Do not pass this package on to others`,
  );
  return [];
}

function unsuitable(program, reason) {
  return new Problem([
    `cannot put ${program} into the package, because ${reason}.`,
    "Run this command with Node.js from nodejs.org or with Debian 13's Node.js, or install micromamba.",
  ]);
}
