// A signed apt repository of static files. The component `main` serves every release of Debian, because the version of
// its PgBouncer sorts before Debian 13's own. The newest PgBouncer would replace that, so it has a component of its own.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { filesBelow } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { architectures } from './architectures.mjs';
import { keyringPackage } from './keyring.mjs';
import { isNewestPgbouncer } from './pgbouncer/newest.mjs';
import { run } from './run.mjs';
import { publicKey, signed } from './signing-key.mjs';

/**
 * Adds packages to the repository in `folder`, or creates it. Hosts may read it meanwhile: a file that an index names
 * never changes, and the signed index is replaced last.
 * @param {string} folder
 * @param {readonly string[]} debs
 * @param {string} key from signingKey()
 */
export function addToRepository(folder, debs, key) {
  const names = debs.map((deb) =>
    run('dpkg-deb', ['--show', '--showformat=${Package}_${Version}_${Architecture}.deb', deb]),
  );
  for (const [index, name] of names.entries()) {
    const path = join(folder, 'pool', name);
    if (!existsSync(path)) replace(path, readFileSync(debs[index]));
  }
  const pool = filesBelow(join(folder, 'pool')).filter((file) => file.endsWith('.deb'));
  const exported = publicKey(key);
  const components = {
    main: [...pool.filter((deb) => !isNewestPgbouncer(deb)), addKeyring(folder, exported)],
    'pgbouncer-newest': pool.filter(isNewestPgbouncer),
  };
  const suite = join(folder, 'dists/stable');
  const indexes = Object.entries(components).flatMap(([component, files]) => {
    const entries = files.map((deb) => entryOf(deb, folder));
    return Object.keys(architectures).map((architecture) =>
      writeIndex(suite, component, architecture, entries),
    );
  });
  const release = [
    'Origin: pgcm',
    'Label: pgcm',
    'Suite: stable',
    'Codename: stable',
    `Components: ${Object.keys(components).join(' ')}`,
    `Date: ${new Date().toUTCString()}`,
    `Architectures: ${Object.keys(architectures).join(' ')}`,
    'Acquire-By-Hash: yes',
    'SHA256:',
    ...indexes,
  ];
  replace(join(suite, 'Release'), `${release.join('\n')}\n`);
  replace(join(folder, 'pgcm.asc'), exported.text);
  replace(join(suite, 'InRelease'), signed(join(suite, 'Release'), key));
}

/**
 * This package stays outside of the pool, so that the index never offers a former key, and so that the pool's files can
 * go into a repository with another key.
 * @returns its path
 */
function addKeyring(folder, exported) {
  const { fileName, content } = keyringPackage(exported);
  const path = join(folder, 'keyring', fileName);
  if (!existsSync(path)) replace(path, content);
  return path;
}

function entryOf(deb, folder) {
  const content = readFileSync(deb);
  const control = run('dpkg-deb', ['--field', deb]).trimEnd();
  return `${control}\nFilename: ${relative(folder, deb)}\nSize: ${content.length}\nSHA256: ${sha256(content)}\n`;
}

/** @returns its line in the file Release */
function writeIndex(suite, component, architecture, entries) {
  const fits = new RegExp(`^Architecture: (${architecture}|all)$`, 'm');
  const index = entries.filter((entry) => fits.test(entry)).join('\n');
  const path = `${component}/binary-${architecture}/Packages`;
  replace(join(suite, dirname(path), 'by-hash/SHA256', sha256(index)), index);
  replace(join(suite, path), index);
  return ` ${sha256(index)} ${Buffer.byteLength(index)} ${path}`;
}

function sha256(content) {
  return createHash('sha256').update(content).digest('hex');
}

function replace(path, content) {
  try {
    mkdirSync(dirname(path), { recursive: true });
    writeFileSync(`${path}.new`, content, { flush: true });
    renameSync(`${path}.new`, path);
  } catch (error) {
    throw new Problem(
      `cannot write the repository: ${error.message}. Correct that, and run the command again`,
    );
  }
}
