// `npm run package`: builds the Debian package of pgcm. The folder package/ contains the Debian control file and the
// maintainer scripts.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { parseArgs } from 'node:util';
import { compiled, filesBelow, giveToOwner, hashOf, inRepository, withLock } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { prepare } from '../lib/setup.mjs';
import { architectures, ownArchitecture } from './architectures.mjs';
import { addControl, addDocuments, addProgram, addSystemFiles, setModes } from './files.mjs';
import { chooseNode } from './node.mjs';
import { run } from './run.mjs';
import { dateOfCheckout, packageVersion } from './version.mjs';

export const packageHelp = `Usage: npm run package -- [--arch ${Object.keys(architectures).join('|')}] [--local-node]

Builds dist/pgcm_VERSION_ARCH.deb, and prints the path of this file. If nothing has changed since the last run, the
package is not built again.

The package includes Node.js. If micromamba is installed, it downloads Node.js from conda-forge. Otherwise the package
gets the Node.js that runs this command. If that is Debian's own Node.js, the package depends on it instead.

  --arch ARCH    the architecture of the hosts (default: that of this machine). Any other one needs micromamba
  --local-node   use the Node.js that runs this command, even if micromamba is installed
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
  const { architecture, isLocal } = optionsOf(args);
  prepare(false);
  const { version } = JSON.parse(readFileSync(inRepository('package.json'), 'utf8'));
  const cache = inRepository('dist', 'package');
  const { nodeVersion } = await import(compiled('playground/host-node'));
  const node = chooseNode({ architecture, isLocal, version: nodeVersion, cache, home });
  say(`the package ${node.description}`);
  const request = {
    architecture,
    version,
    cache,
    node,
    // The functions that generate the help, the manual page and the shell completions.
    texts: await import(compiled('scripts/package/texts')),
  };
  const deb = inRepository('dist', `pgcm_${version}_${architecture}.deb`);
  withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => buildIfChanged(deb, request),
  );
  process.stdout.write(`${deb}\n`);
  return 0;
}

function optionsOf(args) {
  const options = {
    arch: { type: 'string', default: ownArchitecture },
    'local-node': { type: 'boolean', default: false },
  };
  try {
    const { values } = parseArgs({ args, options });
    const architecture = String(values.arch);
    if (Object.hasOwn(architectures, architecture)) return { architecture, isLocal: values['local-node'] };
    throw new Error(`--arch: '${architecture}' is not ${Object.keys(architectures).join(' or ')}`);
  } catch (error) {
    throw new Problem(`${error.message} (see: npm run package -- --help)`, 2);
  }
}

function buildIfChanged(deb, request) {
  const { architecture, cache, node } = request;
  const stamp = join(cache, `built-${architecture}`);
  const inputs = [
    ...sources.flatMap((folder) => filesBelow(inRepository(folder))),
    ...sourceFiles.map((file) => inRepository(file)),
  ];
  const wanted = hashOf(inputs, node.description);
  if (existsSync(deb) && existsSync(stamp) && readFileSync(stamp, 'utf8') === wanted) return;
  mkdirSync(cache, { recursive: true });
  rmSync(stamp, { force: true });
  timed(`package: ${basename(deb)}`, () => build(deb, request));
  writeFileSync(stamp, wanted);
  giveToOwner(inRepository('dist'));
}

function build(deb, { architecture, cache, version: release, texts, node }) {
  // The staging directory. It has the same layout as the installed package.
  const root = join(cache, architecture);
  rmSync(root, { recursive: true, force: true });
  const date = dateOfCheckout();
  const { id } = JSON.parse(readFileSync(inRepository('dist/pgcm/build.json'), 'utf8'));
  const version = packageVersion(release, date, id);
  const { parts: partsOfNode, depends } = node.addTo(join(root, home));
  const parts = [...partsOfNode, ...addProgram(join(root, home))];
  addSystemFiles(root);
  addDocuments(root, { version, date, parts, texts });
  addControl(root, { version, architecture, depends });
  setModes(root);
  // All files get the date of the checkout, which makes the build reproducible.
  const environment = { SOURCE_DATE_EPOCH: String(date.getTime() / 1000) };
  // lintian allows only xz and gzip. -z0 is the fastest level of xz. Higher levels save at most 6 MB, and take up to
  // six times as long.
  run('dpkg-deb', ['--root-owner-group', '-Zxz', '-z0', '--build', root, deb], environment);
}
