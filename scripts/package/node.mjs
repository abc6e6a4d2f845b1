// pgcm needs Node.js 20 or later, but Debian 12 and Ubuntu 24.04 have only Node.js 18. So pgcm's Debian package
// includes its own Node.js, which comes from conda-forge.
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { filesBelow } from '../lib/checkout.mjs';
import { timed } from '../lib/say.mjs';
import { run } from './run.mjs';

/**
 * The architectures that the package can be built for. `platform` is conda-forge's name for the architecture. `strip`
 * is the program that removes debugging symbols.
 */
export const architectures = {
  amd64: { platform: 'linux-64', strip: 'x86_64-linux-gnu-strip' },
  arm64: { platform: 'linux-aarch64', strip: 'aarch64-linux-gnu-strip' },
};

/** Every Debian host has these libraries, because they belong to the package libc6. */
const ofDebian = /^(lib(c|m|dl|rt|pthread|resolv)\.so\.\d|ld-linux)/;

/**
 * Copies Node.js and the libraries that it needs into the folders `bin` and `lib` of `target`.
 * @param {object} options
 * @param {string} options.version the major version of Node.js
 * @param {string} options.cache the folder for downloads
 * @param {string} options.home the folder into which the Debian package will install the contents of `target`
 * @returns {import('./copyright.mjs').Part[]} the bundled conda packages, for the copyright file
 */
export function addNode({ architecture, version, cache, target, home }) {
  const prefix = download({ architecture, version, cache, home });
  for (const folder of ['bin', 'lib']) mkdirSync(join(target, folder), { recursive: true });
  const copied = ['bin/node'];
  // `copied` grows during the loop, so indirect dependencies are copied too.
  for (const file of copied) {
    copyFileSync(join(prefix, file), join(target, file));
    const libraries = librariesOf(join(target, file)).filter((name) => !ofDebian.test(name));
    copied.push(...libraries.map((name) => `lib/${name}`).filter((path) => !copied.includes(path)));
  }
  run(architectures[architecture].strip, ['--strip-unneeded', ...copied.map((file) => join(target, file))]);
  return partsOf(prefix, copied);
}

function download({ architecture, version, cache, home }) {
  const folder = join(cache, `node-${version}-${architecture}`);
  if (existsSync(folder)) return folder;
  timed(`Node.js ${version} from conda-forge`, () => {
    const unfinished = `${folder}-unfinished`;
    rmSync(unfinished, { recursive: true, force: true });
    run('micromamba', [
      ...['create', '--yes', '--override-channels', '--channel', 'conda-forge'],
      ...['--platform', architectures[architecture].platform],
      ...['--prefix', unfinished, '--relocate-prefix', home, `nodejs=${version}`],
    ]);
    renameSync(unfinished, folder);
  });
  return folder;
}

function librariesOf(file) {
  const dynamic = run('readelf', ['--dynamic', '--wide', file]);
  return [...dynamic.matchAll(/\(NEEDED\).*\[(.*)\]/g)].map(([, name]) => name);
}

/** The conda-forge packages that contain these files. */
function partsOf(prefix, files) {
  const folder = join(prefix, 'conda-meta');
  return readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')))
    .filter((found) => found.files.some((file) => files.includes(file)))
    .map(({ name, version, license, extracted_package_dir: source }) => ({
      name: `${name} ${version}`,
      licence: license,
      texts: filesBelow(join(source, 'info/licenses')),
    }));
}
