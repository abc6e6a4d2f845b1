// Builds a package of PgBouncer, keeps it in the user's cache, and puts it into dist/.
import {
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { giveToOwner, inRepository, withLock } from '../../lib/checkout.mjs';
import { say, timed } from '../../lib/say.mjs';
import { ownArchitecture } from '../architectures.mjs';
import { cacheOf, keep, versionsIn } from '../cache.mjs';
import { takeSafest } from '../holes.mjs';
import { holeInPackage, postgresqlProject } from './origins.mjs';

/** @typedef {import('./origins.mjs').Origin} Origin */
/** @typedef {{ origin: import('./archive.mjs').Archive, deb: string, version: string }} Original */

/**
 * @typedef {object} Variant
 * @property {string} title for messages
 * @property {(makers: Origin[]) => Origin[]} origins where it can come from, the preferred one first
 * @property {string} suffix the end of its version, and so of the cache key. Increase its number after a change that
 * gives a different package
 * @property {string} file the start of its name in dist/
 * @property {string[]} programs the files of the build that the contract tests find in dist/pgbouncer
 * @property {string[]} withoutIt what to say if it cannot be built
 * @property {(original: Original, ownVersion: string, work: string) => string} build returns a folder with
 * pgbouncer.deb and the programs
 */

/**
 * Turns 1.24.1-1+deb13u3 into 1.24.1-0+1+deb13u3~bpo12+2. That sorts before every revision of a distribution's package
 * of that release, so a host prefers its own, even if its package lists are older than this build.
 */
function ownVersionOf(version, { suffix }) {
  return `${version.replace(/-(?!.*-)/, '-0+')}${suffix}`;
}

/**
 * @param {Variant} variant
 * @param {object} request
 * @param {boolean} request.looksForUpdate whether to ask for a newer version, although there is an earlier build
 * @param {string} [request.architecture] that of the hosts
 * @param {string} [request.mirror] the URL of the PostgreSQL project's apt archive. Without it, that is not considered
 * @returns the path of the package
 * @throws Problem if there is no earlier build, and none can be made
 */
export function providePgbouncer(variant, { looksForUpdate, architecture = ownArchitecture, mirror }) {
  const origins = variant.origins(postgresqlProject(mirror));
  return withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => publish(variant, architecture, chooseBuild(variant, origins, { architecture, looksForUpdate })),
  );
}

/** @returns {string} its folder in the cache */
export function chooseBuild(variant, origins, { architecture, looksForUpdate }) {
  const cache = cacheOf('pgbouncer', architecture);
  const versions = versionsIn(cache).filter((name) => name.endsWith(variant.suffix));
  if (versions.length > 0 && !looksForUpdate) return join(cache, versions[0]);
  const earlier = versions.map((version) => ({
    name: `The earlier build ${version}`,
    offer: () => ({
      hole: holeInPackage(join(cache, version, 'pgbouncer.deb')),
      take() {
        say(`using the earlier build ${version}, which may lack security updates`);
        return join(cache, version);
      },
    }),
  }));
  // The path of the cache may contain spaces, which PgBouncer's build cannot handle.
  const work = mkdtempSync(join(tmpdir(), 'pgcm-pgbouncer-'));
  const fresh = origins.map((origin) => ({
    name: `The PgBouncer of ${origin.name}`,
    offer: () => offerOf(variant, origin, { architecture, cache, work: mkdtempSync(join(work, 'from-')) }),
  }));
  try {
    return takeSafest([...fresh, ...earlier], `${variant.title} could not be built:`);
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function offerOf(variant, { name, open }, { architecture, cache, work }) {
  const origin = open(work, architecture);
  timed(`looking for the latest PgBouncer of ${name}`, () => origin.update(['deb']));
  const version = origin.newestVersion('pgbouncer');
  const deb = origin.download(`pgbouncer=${version}`);
  const ownVersion = ownVersionOf(version, variant);
  const build = () =>
    timed(`${variant.title}, from ${version}`, () =>
      variant.build({ origin, deb, version }, ownVersion, work),
    );
  return {
    hole: holeInPackage(deb),
    take: () => keep(cache, ownVersion, (folder) => cpSync(build(), folder, { recursive: true })),
  };
}

function publish(variant, architecture, build) {
  const deb = inRepository('dist', `${variant.file}_${architecture}.deb`);
  const programs = architecture === ownArchitecture ? variant.programs : [];
  mkdirSync(inRepository('dist/pgbouncer'), { recursive: true });
  const targets = {
    'pgbouncer.deb': deb,
    ...Object.fromEntries(programs.map((name) => [name, inRepository('dist/pgbouncer', name)])),
  };
  for (const [name, target] of Object.entries(targets)) {
    const source = join(build, name);
    if (existsSync(target) && readFileSync(target).equals(readFileSync(source))) continue;
    // A test may be running the old file.
    copyFileSync(source, `${target}.new`);
    renameSync(`${target}.new`, target);
    giveToOwner(inRepository('dist'));
  }
  return deb;
}
