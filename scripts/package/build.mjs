// `npm run package`: builds the .deb and the RPM of pgcm. The folder package/ contains the control file, the spec file and
// the maintainer scripts.
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { compiled, filesBelow, giveToOwner, hashOf, inRepository, withLock } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { prepare } from '../lib/setup.mjs';
import { architectures, ownArchitecture } from './architectures.mjs';
import { chooseEtcd } from './etcd.mjs';
import { addControl, addDocuments, addProgram, addSystemFiles, setModes } from './files.mjs';
import { reportHole } from './holes.mjs';
import { mirrorIn } from './makers.mjs';
import { chooseNode, nodeMirror } from './node.mjs';
import { backport } from './pgbouncer/backport.mjs';
import { newest } from './pgbouncer/newest.mjs';
import { holeInPackage } from './pgbouncer/origins.mjs';
import { providePgbouncer } from './pgbouncer/provide.mjs';
import { addToRepository } from './repository.mjs';
import { makeRpm, rpmArchitectures } from './rpm/build.mjs';
import { isInstalled, run } from './run.mjs';
import { signingKey } from './signing-key.mjs';
import { dateOfCheckout, packageVersion } from './version.mjs';

export const packageHelp = `Usage: npm run package -- [--arch ${Object.keys(architectures).join('|')}] [--local-node] [--no-pgbouncer]
                          [--rpm] [--supported-node] [--repository FOLDER --key KEY [FILE.deb]...]

Builds dist/pgcm_VERSION_ARCH.deb, and prints the path of this file. If nothing has changed since the last run, the
package is not built again. If rpmbuild is installed, it also builds dist/pgcm-VERSION.x86_64.rpm or .aarch64.rpm.

The package includes Node.js. If micromamba is installed, it downloads Node.js from conda-forge. Otherwise the package
gets the Node.js that runs this command. For another architecture, and for a repository, the official release is downloaded
instead, from nodejs.org or from the URL in PGCM_NODE_MIRROR. PGCM_NODE_MIRROR=off prevents that.

It also includes etcd. If none can be had, the command warns, and the package cannot create a cluster with Debian 12's
or 13's etcd.

Also builds dist/pgbouncer_bpo12_ARCH.deb: the newest PgBouncer that compiles for Debian 12, whose own PgBouncer cannot
pool prepared statements. And dist/pgbouncer-newest_ARCH.deb, for Ubuntu 26.04, whose own PgBouncer is refused. These
need apt and a Debian mirror, but no compiler and no root. If one fails, the command says why, and its exit status is
still 0.

etcd and PgBouncer come from the first source without a known hole: Debian unstable, or else the etcd project's releases
and the PostgreSQL project's apt archive. PGCM_ETCD_MIRROR and PGCM_PGBOUNCER_MIRROR give other URLs for these two, or
turn them off with the value off. If every source has a known hole, the command warns.

  --arch ARCH     the architecture of the hosts (default: that of this machine)
  --local-node    use the Node.js that runs this command, and download none
  --supported-node
                  for publishing: fail unless the packages get a Node.js with security support, and etcd and PgBouncer
                  without a known hole. The default is a warning
  --no-pgbouncer  build only pgcm's .deb, and look for no newer etcd than an earlier download
  --rpm           build only the RPM, and print its path
  --repository FOLDER
                  add the packages to the signed apt repository in FOLDER, or create it, and print its path. This looks
                  for a newer Node.js, and fails unless etcd and PgBouncer for Debian 12 have no known hole. With
                  FILE.deb, it adds these files, and builds nothing
  --key KEY       the fingerprint or name of the key that signs the repository, as in gpg --list-secret-keys
`;

/** Where the package installs pgcm. */
const home = '/usr/lib/pgcm';

/** The major version to download. */
const nodeVersion = '26';

/** The package is built from these folders and files of the checkout. */
const sources = [
  'agent',
  'ansible',
  'dist/pgcm',
  'dist/scripts/manual',
  'dist/scripts/package',
  'dist/src/domain/platform',
  'docs',
  'package',
  'proto',
  'scripts/package',
  'systemd',
  'templates',
  'monitoring',
];
const sourceFiles = [
  'CHANGELOG.md',
  'CONTRIBUTING.md',
  'LICENSE',
  'README.md',
  'SECURITY.md',
  'package.json',
  'package-lock.json',
];

/** @returns the exit status */
export async function buildPackage(args) {
  const options = optionsOf(args);
  const path = options.repository === undefined ? await buildFiles(options) : await buildRepository(options);
  process.stdout.write(`${path}\n`);
  return 0;
}

async function buildFiles(options) {
  if (options.onlyRpm) return buildPgcm(options, 'rpm');
  const deb = await buildPgcm(options);
  if (options.withPgbouncer) {
    await tryRpm(options);
    buildPgbouncers(options);
  }
  return deb;
}

/** A failure is only reported, because the .deb is complete. */
async function tryRpm(options) {
  if (!isInstalled('rpmbuild')) return say('to build an RPM too, first run: apt install rpm');
  try {
    say(`the RPM is in ${await buildPgcm({ ...options, withPgbouncer: false }, 'rpm')}`);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    for (const line of ['the RPM could not be built:', ...error.lines]) say(line);
  }
}

async function buildRepository(options) {
  const { repository, files } = options;
  const key = signingKey(options.key);
  const debs = files.length > 0 ? files : [...buildPgbouncers(options), await buildPgcm(options)];
  addToRepository(repository, debs, key);
  say(`the repository is signed with the key ${key}. Next, see "Use it on a host" in docs/apt.md`);
  return repository;
}

/** A change in Debian unstable must not hold up the security updates of the other packages. */
function buildPgbouncers(options) {
  if (!options.withPgbouncer) return [];
  prepare(false);
  const buildBackport = options.isForPublishing ? buildPgbouncer : tryPgbouncer;
  return [buildBackport(backport, options), tryPgbouncer(newest, options)].filter(Boolean);
}

async function buildPgcm(
  { architecture, isLocal, mustBeSupported, isForPublishing, repository, withPgbouncer },
  format = 'deb',
) {
  prepare(false);
  const { version } = JSON.parse(readFileSync(inRepository('package.json'), 'utf8'));
  const cache = inRepository('dist', 'package');
  // The functions that generate the help, the manual page and the shell completions.
  const texts = await import(compiled('scripts/package/texts'));
  const names = {
    deb: `pgcm_${version}_${architecture}.deb`,
    rpm: `pgcm-${version}.${rpmArchitectures[architecture]}.rpm`,
  };
  const file = inRepository('dist', names[format]);
  withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => {
      const looksForUpdate = repository !== undefined;
      const node = chooseNode({
        architecture,
        isLocal,
        mustBeSupported,
        version: nodeVersion,
        cache,
        home,
        looksForUpdate,
        mirror: nodeMirror(process.env),
      });
      say(`the package ${node.description}`);
      const etcd = chooseEtcd({
        architecture,
        looksForUpdate: isForPublishing || withPgbouncer,
        isForPublishing,
        mirror: mirrorIn(process.env, 'PGCM_ETCD_MIRROR'),
      });
      buildIfChanged(file, { format, architecture, version, cache, node, etcd, texts });
    },
  );
  return file;
}

function buildPgbouncer(variant, { architecture, isForPublishing }) {
  const mirror = mirrorIn(process.env, 'PGCM_PGBOUNCER_MIRROR');
  const deb = providePgbouncer(variant, { looksForUpdate: true, architecture, mirror });
  reportHole(holeInPackage(deb), isForPublishing);
  say(`PgBouncer ${run('dpkg-deb', ['--field', deb, 'Version']).trim()} is in ${deb}`);
  return deb;
}

/** A failure is only reported, because pgcm's package is complete without PgBouncer's. */
function tryPgbouncer(variant, options) {
  try {
    return buildPgbouncer(variant, options);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    for (const line of [...error.lines, ...variant.withoutIt]) say(line);
    return undefined;
  }
}

function optionsOf(args) {
  const options = {
    arch: { type: 'string', default: ownArchitecture },
    'local-node': { type: 'boolean', default: false },
    'supported-node': { type: 'boolean', default: false },
    'no-pgbouncer': { type: 'boolean', default: false },
    rpm: { type: 'boolean', default: false },
    repository: { type: 'string' },
    key: { type: 'string' },
  };
  // npm runs this script in the root of the checkout.
  const asTyped = (path) => resolve(process.env.INIT_CWD ?? '', path);
  try {
    const { values, positionals } = parseArgs({ args, options, allowPositionals: true });
    const { repository, key } = values;
    const architecture = String(values.arch);
    if (!Object.hasOwn(architectures, architecture))
      throw new Error(`--arch: '${architecture}' is not ${Object.keys(architectures).join(' or ')}`);
    if ((repository ?? key ?? positionals[0]) !== undefined && !(repository && key))
      throw new Error('a repository needs both --repository FOLDER and --key KEY');
    if (values.rpm && repository) throw new Error('an apt repository cannot have an RPM');
    return {
      architecture,
      onlyRpm: values.rpm,
      isLocal: values['local-node'],
      mustBeSupported: values['supported-node'],
      isForPublishing: values['supported-node'] || repository !== undefined,
      withPgbouncer: !values['no-pgbouncer'],
      repository: repository && asTyped(repository),
      key,
      files: positionals.map(asTyped),
    };
  } catch (error) {
    throw new Problem(`${error.message} (see: npm run package -- --help)`, 2);
  }
}

function buildIfChanged(file, request) {
  const { format, architecture, cache, node, etcd } = request;
  const stamp = join(cache, `built-${stageOf(format, architecture)}`);
  const inputs = [
    ...sources.flatMap((folder) => filesBelow(inRepository(folder))),
    ...sourceFiles.map((file) => inRepository(file)),
  ];
  const wanted = hashOf(inputs, node.description, node.builtAt?.toISOString() ?? '', etcd.version ?? '');
  if (existsSync(file) && existsSync(stamp) && readFileSync(stamp, 'utf8') === wanted) return;
  mkdirSync(cache, { recursive: true });
  rmSync(stamp, { force: true });
  timed(`package: ${basename(file)}`, () => build(file, request));
  writeFileSync(stamp, wanted);
  giveToOwner(inRepository('dist'));
}

const stageOf = (format, architecture) => (format === 'rpm' ? rpmArchitectures[architecture] : architecture);

function build(file, { format, architecture, cache, version: release, texts, node, etcd }) {
  // The staging directory. It has the same layout as the installed package.
  const root = join(cache, stageOf(format, architecture));
  rmSync(root, { recursive: true, force: true });
  const date = dateOfCheckout();
  const { id } = JSON.parse(readFileSync(inRepository('dist/pgcm/build.json'), 'utf8'));
  const version = packageVersion(release, date, node, id, etcd.version);
  const { parts: partsOfNode, depends } = node.addTo(join(root, home));
  const parts = [...partsOfNode, ...etcd.addTo(join(root, home)), ...addProgram(join(root, home))];
  addSystemFiles(root);
  addDocuments(root, { version, date, parts, texts });
  // All files get the date of the checkout, which makes the build reproducible.
  const environment = { SOURCE_DATE_EPOCH: String(date.getTime() / 1000) };
  if (format === 'rpm') return makeRpm(root, file, { version, architecture, texts, environment });
  addControl(root, {
    platform: texts.debian,
    version,
    architecture,
    depends: withoutImplied([...depends, ...etcd.depends]),
    recommends: etcd.recommends,
  });
  setModes(root);
  // lintian allows only xz and gzip. -z0 is the fastest level of xz. Higher levels save at most 6 MB, and take up to
  // six times as long.
  run('dpkg-deb', ['--root-owner-group', '-Zxz', '-z0', '--build', root, file], environment);
}

/** Keeps only the highest demand on the C library. */
function withoutImplied(depends) {
  const minorOf = (one) => Number(/^libc6 \(>= 2\.(\d+)/.exec(one)?.[1]);
  return [...new Set(depends)].filter((one) => !depends.some((other) => minorOf(other) > minorOf(one)));
}
