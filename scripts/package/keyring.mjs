// The package pgcm-archive-keyring, with which `apt upgrade` brings a renewed signing key to the hosts.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { hashOf, inRepository } from '../lib/checkout.mjs';
import { setModes } from './files.mjs';
import { run } from './run.mjs';

const name = 'pgcm-archive-keyring';
const keyFile = `/usr/share/keyrings/${name}.asc`;

/** The hosts' sources name a copy of the key, which must outlast a removal of this package. */
const postinst = `#!/bin/sh
set -e
[ "$1" != configure ] || install -D -m 644 ${keyFile} /etc/apt/keyrings/pgcm.asc
`;

/**
 * @param {{text: string, changedAt: number}} key from publicKey()
 * @returns {{fileName: string, content: Buffer}} a package whose version rises with each change of the key
 */
export function keyringPackage({ text, changedAt }) {
  const version = `${changedAt}.${hashOf([], text).slice(0, 8)}`;
  const [maintainer] = /^Maintainer: .*$/m.exec(readFileSync(inRepository('package/control'), 'utf8'));
  const control = `Package: ${name}
Version: ${version}
Architecture: all
${maintainer}
Section: misc
Priority: optional
Description: the key that signs this repository of pgcm
`;
  const files = { 'DEBIAN/control': control, 'DEBIAN/postinst': postinst, [keyFile]: text };
  const work = mkdtempSync(join(tmpdir(), 'pgcm-keyring-'));
  try {
    const root = join(work, 'root');
    for (const [path, content] of Object.entries(files)) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), content);
    }
    setModes(root);
    run('dpkg-deb', ['--root-owner-group', '-Zxz', '--build', root], {
      SOURCE_DATE_EPOCH: String(changedAt),
    });
    return { fileName: `${name}_${version}_all.deb`, content: readFileSync(`${root}.deb`) };
  } finally {
    rmSync(work, { recursive: true });
  }
}
