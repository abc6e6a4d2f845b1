// A signed apt repository of static files. One suite serves every release of Debian, because the version of the
// backported PgBouncer sorts before Debian 13's own.
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { dirname, join, relative } from 'node:path';
import { filesBelow } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { architectures } from './architectures.mjs';
import { run } from './run.mjs';

/**
 * @param {string} name what gpg accepts as the name of a key
 * @returns the fingerprint of that key
 * @throws Problem unless gpg has exactly one such key, and can sign with it
 */
export function signingKey(name) {
  try {
    const listed = run('gpg', ['--batch', '--with-colons', '--list-secret-keys', '--', name]);
    const keys = [...listed.matchAll(/^sec:.*\nfpr:+(\w+)/gm)].map(([, fingerprint]) => fingerprint);
    if (keys.length !== 1) throw new Problem(`Choose one of these keys: ${keys.join(', ')}`);
    signed('/dev/null', keys[0]);
    return keys[0];
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    throw new Problem([
      `cannot sign the repository with the key '${name}'.`,
      ...error.lines,
      'To see your keys, run: gpg --list-secret-keys',
    ]);
  }
}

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
  const entries = filesBelow(join(folder, 'pool'))
    .filter((file) => file.endsWith('.deb'))
    .map((deb) => entryOf(deb, folder));
  const suite = join(folder, 'dists/stable');
  const release = [
    ...['Origin: pgcm', 'Label: pgcm', 'Suite: stable', 'Codename: stable', 'Components: main'],
    `Date: ${new Date().toUTCString()}`,
    `Architectures: ${Object.keys(architectures).join(' ')}`,
    'Acquire-By-Hash: yes',
    'SHA256:',
    ...Object.keys(architectures).map((architecture) => writeIndex(suite, architecture, entries)),
  ];
  replace(join(suite, 'Release'), `${release.join('\n')}\n`);
  replace(join(folder, 'pgcm.asc'), run('gpg', ['--batch', '--armor', '--export', key]));
  replace(join(suite, 'InRelease'), signed(join(suite, 'Release'), key));
}

function entryOf(deb, folder) {
  const content = readFileSync(deb);
  const control = run('dpkg-deb', ['--field', deb]).trimEnd();
  return `${control}\nFilename: ${relative(folder, deb)}\nSize: ${content.length}\nSHA256: ${sha256(content)}\n`;
}

/** @returns its line in the file Release */
function writeIndex(suite, architecture, entries) {
  const fits = new RegExp(`^Architecture: (${architecture}|all)$`, 'm');
  const index = entries.filter((entry) => fits.test(entry)).join('\n');
  const path = `main/binary-${architecture}/Packages`;
  replace(join(suite, dirname(path), 'by-hash/SHA256', sha256(index)), index);
  replace(join(suite, path), index);
  return ` ${sha256(index)} ${Buffer.byteLength(index)} ${path}`;
}

function signed(file, key) {
  return run('gpg', [
    '--batch',
    '--local-user',
    key,
    '--digest-algo=SHA512',
    '--output=-',
    '--clearsign',
    file,
  ]);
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
