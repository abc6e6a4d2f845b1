// `npm run package`: builds the Debian package of pgcm. The folder package/ contains the Debian control file and the
// maintainer scripts.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import {
  compiled,
  filesBelow,
  giveToOwner,
  hashOf,
  inRepository,
  repository,
  withLock,
} from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { prepare } from '../lib/setup.mjs';
import { addControl, addDocuments, addProgram, addSystemFiles, setModes } from './files.mjs';
import { addNode, architectures } from './node.mjs';
import { run } from './run.mjs';

export const packageHelp = `Usage: npm run package -- [--arch ${Object.keys(architectures).join('|')}]

Builds dist/pgcm_VERSION_ARCH.deb, and prints the path of this file. If nothing has changed since the last run, the
package is not built again. The package includes Node.js, which micromamba downloads from conda-forge.
`;

/** Where the package installs pgcm. */
const home = '/usr/lib/pgcm';

/** The package is built from these folders and files of the checkout. */
const sources = [
  'agent',
  'dist/pgcm',
  'dist/scripts/package',
  'package',
  'proto',
  'scripts/package',
  'systemd',
  'templates',
];
const sourceFiles = ['CHANGELOG.md', 'LICENSE', 'package.json', 'package-lock.json'];

/** @returns the exit status */
export async function buildPackage(args) {
  const architecture = architectureOf(args);
  prepare(false);
  const { version } = JSON.parse(readFileSync(inRepository('package.json'), 'utf8'));
  const request = {
    architecture,
    version,
    cache: inRepository('dist', 'package'),
    // The functions that generate the help, the manual page and the shell completions.
    texts: await import(compiled('scripts/package/texts')),
    nodeVersion: (await import(compiled('playground/host-node'))).nodeVersion,
  };
  const deb = inRepository('dist', `pgcm_${version}_${architecture}.deb`);
  withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => buildIfChanged(deb, request),
  );
  process.stdout.write(`${deb}\n`);
  return 0;
}

function architectureOf(args) {
  try {
    const { values } = parseArgs({ args, options: { arch: { type: 'string', default: 'amd64' } } });
    if (Object.hasOwn(architectures, values.arch)) return values.arch;
    throw new Error(`--arch: '${values.arch}' is not ${Object.keys(architectures).join(' or ')}`);
  } catch (error) {
    throw new Problem(`${error.message} (see: npm run package -- --help)`, 2);
  }
}

function buildIfChanged(deb, request) {
  const { architecture, cache, nodeVersion } = request;
  const stamp = join(cache, `built-${architecture}`);
  const inputs = [
    ...sources.flatMap((folder) => filesBelow(inRepository(folder))),
    ...sourceFiles.map((file) => inRepository(file)),
  ];
  const wanted = hashOf(inputs, nodeVersion);
  if (existsSync(deb) && existsSync(stamp) && readFileSync(stamp, 'utf8') === wanted) return;
  mkdirSync(cache, { recursive: true });
  timed(`package: ${basename(deb)}`, () => build(deb, request));
  writeFileSync(stamp, wanted);
  giveToOwner(inRepository('dist'));
}

function build(deb, { architecture, cache, version, texts, nodeVersion }) {
  // The staging directory. It has the same layout as the installed package.
  const root = join(cache, architecture);
  rmSync(root, { recursive: true, force: true });
  const date = dateOfCheckout();
  const node = addNode({ architecture, version: nodeVersion, cache, target: join(root, home), home });
  const parts = [...node, ...addProgram(join(root, home))];
  addSystemFiles(root);
  addDocuments(root, { version, date, parts, texts });
  addControl(root, { version, architecture });
  setModes(root);
  // All files get the date of the last commit, which makes the build reproducible.
  const environment = { SOURCE_DATE_EPOCH: String(date.getTime() / 1000) };
  // lintian allows only xz and gzip. -z0 is the fastest level of xz. Higher levels save at most 6 MB, and take up to
  // six times as long.
  run('dpkg-deb', ['--root-owner-group', '-Zxz', '-z0', '--build', root, deb], environment);
}

/** Returns the date of the last commit, or the current time if git is not available. */
function dateOfCheckout() {
  const { stdout } = spawnSync('git', ['log', '-1', '--format=%ct'], { cwd: repository, encoding: 'utf8' });
  return new Date((Number(stdout) || Math.floor(Date.now() / 1000)) * 1000);
}
