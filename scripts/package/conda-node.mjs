// Node.js from conda-forge, for the Debian package. It is available for every architecture, whatever this machine has.
import { copyFileSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { filesBelow } from '../lib/checkout.mjs';
import { timed } from '../lib/say.mjs';
import { architectures } from './architectures.mjs';
import { isInstalled, run } from './run.mjs';

/** Every Debian host has these libraries, because they belong to the package libc6. */
const ofDebian = /^(lib(c|m|dl|rt|pthread|resolv)\.so\.\d|ld-linux)/;

/**
 * @param {import('./node.mjs').NodeRequest} request
 * @returns {import('./node.mjs').NodeSource | undefined} undefined if a download is needed but micromamba is missing
 */
export function condaNode(request) {
  const { architecture, cache, looksForUpdate } = request;
  const prefix = join(cache, `node-${request.version}-${architecture}`);
  if (looksForUpdate || !existsSync(prefix)) {
    if (!isInstalled('micromamba')) return undefined;
    download(prefix, request);
  }
  const files = filesOfNode(prefix);
  const packages = packagesWith(prefix, files);
  const { version } = packages.find(({ name }) => name === 'nodejs');
  return {
    description: `contains Node.js ${version} from conda-forge`,
    version,
    builtAt: new Date(Math.max(...packages.map(buildTimeOf))),
    addTo: (target) => ({ parts: copy(prefix, files, target, architecture), depends: ['libc6 (>= 2.28)'] }),
  };
}

/** In milliseconds. Some versions of micromamba note seconds. */
function buildTimeOf({ timestamp = 0 }) {
  return timestamp < 1e11 ? timestamp * 1000 : timestamp;
}

function filesOfNode(prefix) {
  const files = ['bin/node'];
  // `files` grows during the loop, so indirect dependencies are found too.
  for (const file of files) {
    const libraries = librariesOf(join(prefix, file)).filter((name) => !ofDebian.test(name));
    files.push(...libraries.map((name) => `lib/${name}`).filter((path) => !files.includes(path)));
  }
  return files;
}

function copy(prefix, copied, target, architecture) {
  for (const folder of ['bin', 'lib']) mkdirSync(join(target, folder), { recursive: true });
  for (const file of copied) copyFileSync(join(prefix, file), join(target, file));
  const { strip } = architectures[architecture];
  // The program for another architecture is rarely installed. Without it, the package is only larger.
  if (isInstalled(strip)) run(strip, ['--strip-unneeded', ...copied.map((file) => join(target, file))]);
  return condaParts(prefix, copied);
}

function download(folder, { architecture, version, home }) {
  timed(`Node.js ${version} from conda-forge`, () => {
    const unfinished = `${folder}-unfinished`;
    rmSync(unfinished, { recursive: true, force: true });
    run('micromamba', [
      ...['create', '--yes', '--override-channels', '--channel', 'conda-forge'],
      ...['--platform', architectures[architecture].platform],
      ...['--prefix', unfinished, '--relocate-prefix', home, `nodejs=${version}`],
    ]);
    rmSync(folder, { recursive: true, force: true });
    renameSync(unfinished, folder);
  });
}

function librariesOf(file) {
  const dynamic = run('readelf', ['--dynamic', '--wide', file]);
  return [...dynamic.matchAll(/\(NEEDED\).*\[(.*)\]/g)].map(([, name]) => name);
}

/** The conda-forge packages that contain these files. */
function packagesWith(prefix, files) {
  const folder = join(prefix, 'conda-meta');
  return readdirSync(folder)
    .filter((name) => name.endsWith('.json'))
    .map((name) => JSON.parse(readFileSync(join(folder, name), 'utf8')))
    .filter((found) => found.files.some((file) => files.includes(file)));
}

/** These packages, for the copyright file. */
export function condaParts(prefix, files) {
  return packagesWith(prefix, files).map(({ name, version, license, extracted_package_dir: source }) => ({
    name: `${name} ${version}`,
    licence: license,
    texts: filesBelow(join(source, 'info/licenses')),
  }));
}
