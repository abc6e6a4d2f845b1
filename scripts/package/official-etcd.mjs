// The etcd project's own release, for when Debian's has a known hole.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Problem } from '../lib/problem.mjs';
import { versions } from './holes.mjs';
import { download, downloadChecked } from './makers.mjs';
import { run } from './run.mjs';

/**
 * The newest release of the newest tested series. The server has no index, so this counts up from the first release
 * without a known hole.
 * @param {string} work a folder for downloads
 * @returns {{ release: string, unpack: (folder: string) => void }} `unpack` writes the files etcd, copyright and depends
 */
export function officialEtcd(mirror, architecture, work) {
  const series = versions().versionTable.etcd.tested.at(-1);
  const listOf = (patch) => download(`${mirror}/v${series}.${patch}/SHA256SUMS`, join(work, 'digests'));
  let patch = 0;
  while (versions().knownHoles('etcd', `${series}.${patch}`).length > 0) patch++;
  const first = `${series}.${patch}`;
  const digestIn = (list, release) =>
    new RegExp(`^([0-9a-f]{64}) +${RegExp.escape(nameOf(release, architecture))}\\.tar\\.gz$`, 'm').exec(
      list,
    )?.[1];
  let digest = digestIn(listOf(patch), first);
  if (digest === undefined) throw new Problem(`SHA256SUMS lists no etcd ${first} for ${architecture}`);
  for (;;) {
    const next = unlessMissing(() => digestIn(listOf(patch + 1), `${series}.${patch + 1}`));
    if (next === undefined) break;
    [digest, patch] = [next, patch + 1];
  }
  const release = `${series}.${patch}`;
  return {
    release,
    unpack(folder) {
      const [name, archive] = [nameOf(release, architecture), join(work, 'archive')];
      downloadChecked(`${mirror}/v${release}/${name}.tar.gz`, archive, digest);
      const only = ['--strip-components=1', `${name}/etcd`];
      run('tar', ['--extract', '--gzip', '--no-same-owner', '--file', archive, '-C', folder, ...only]);
      // The archive has no licence file, and its program is linked statically.
      writeFileSync(join(folder, 'copyright'), NOTICE);
      writeFileSync(join(folder, 'depends'), '');
    },
  };
}

const NOTICE = `Copyright The etcd Authors, under the licence in /usr/share/common-licenses/Apache-2.0.

It is linked with the Go modules that bill-of-materials.json in etcd's source lists, with their own licences.`;

const nameOf = (release, architecture) => `etcd-v${release}-linux-${architecture}`;

function unlessMissing(ask) {
  try {
    return ask();
  } catch (error) {
    if (error instanceof Problem) return undefined;
    throw error;
  }
}
