// Provides the etcd in pgcm's package, because the access control of the stable Debian releases' etcd has known
// bypasses. It is that of Debian unstable, whose signature apt verifies, or else the etcd project's own.
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { cacheOf, keep, versionsIn } from './cache.mjs';
import { holeIn, reportHole, takeSafest } from './holes.mjs';
import { officialEtcd } from './official-etcd.mjs';
import { Archive } from './pgbouncer/archive.mjs';
import { run } from './run.mjs';

/** The minor version of glibc in Debian 12, the oldest supported system. */
const OLDEST_GLIBC = 36;

/** The revision in the version of an official release. It sorts before Debian's package of that release. */
const OFFICIAL = '-0';

/**
 * @typedef {object} EtcdSource
 * @property {string} [version] as that of a Debian package. Absent if pgcm's package gets no etcd
 * @property {string[]} depends
 * @property {string[]} recommends
 * @property {(home: string) => import('./copyright.mjs').Part[]} addTo
 */

/**
 * @param {object} request
 * @param {string} request.architecture
 * @param {boolean} request.looksForUpdate whether to ask for a newer version, although there is an earlier download
 * @param {boolean} request.isForPublishing
 * @param {string} [request.mirror] the URL of the official releases. Without it, they are not considered
 * @param {typeof debiansEtcd} [ofDebian]
 * @returns {EtcdSource}
 * @throws Problem if the package is for publishing, and no etcd without a known hole can be had
 */
export function chooseEtcd(request, ofDebian = debiansEtcd) {
  const folder = findEtcd(request, ofDebian);
  if (folder !== undefined) {
    reportHole(holeIn('etcd', basename(folder)), request.isForPublishing);
    return sourceIn(folder);
  }
  say("warning: the package contains no etcd, and recommends the hosts' own instead");
  say('pgcm init refuses the etcd of Debian 12 and 13. Build again with access to a Debian mirror');
  return { depends: [], recommends: ['etcd-server'], addTo: () => [] };
}

/** @returns {string | undefined} its folder in the cache */
function findEtcd({ architecture, looksForUpdate, isForPublishing, mirror }, ofDebian) {
  const cache = cacheOf('etcd', architecture);
  const work = mkdtempSync(join(tmpdir(), 'pgcm-etcd-'));
  const offerOf = ({ version, unpack }) => ({
    hole: holeIn('etcd', version),
    take: () => keep(cache, version, unpack),
  });
  const official = () => {
    const found = timed(`looking for etcd at ${mirror}`, () => officialEtcd(mirror, architecture, work));
    return offerOf({ version: found.release + OFFICIAL, unpack: found.unpack });
  };
  const servers = [
    { name: "Debian unstable's etcd", offer: () => offerOf(ofDebian(architecture, work)) },
    ...(mirror === undefined ? [] : [{ name: "The etcd project's release", offer: official }]),
  ];
  const earlier = versionsIn(cache).map((version) => ({
    name: `The earlier download ${version}`,
    offer: () => ({
      hole: holeIn('etcd', version),
      take() {
        if (looksForUpdate) say('using an earlier download of etcd, which may lack security updates');
        return join(cache, version);
      },
    }),
  }));
  try {
    const sources = looksForUpdate || earlier.length === 0 ? [...servers, ...earlier] : earlier;
    return takeSafest(sources, 'etcd could not be downloaded:');
  } catch (error) {
    if (!(error instanceof Problem) || isForPublishing) throw error;
    for (const line of error.lines) say(line);
    return undefined;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function sourceIn(folder) {
  const version = basename(folder);
  const origin = version.endsWith(OFFICIAL) ? 'the etcd project' : 'Debian unstable';
  say(`the package contains etcd ${version} from ${origin}`);
  return {
    version,
    depends: [readFileSync(join(folder, 'depends'), 'utf8')].filter(Boolean),
    recommends: [],
    addTo(home) {
      cpSync(join(folder, 'etcd'), join(home, 'etcd/etcd'));
      return [{ name: `etcd ${version}`, licence: 'mostly Apache-2.0', texts: [join(folder, 'copyright')] }];
    },
  };
}

/** @returns {{ version: string, unpack: (folder: string) => void }} `unpack` writes the files etcd, copyright and depends */
function debiansEtcd(architecture, work) {
  const origin = new Archive(join(work, 'sid'), 'sid', architecture);
  timed('looking for the latest etcd of Debian unstable', () => origin.update(['deb']));
  const version = origin.newestVersion('etcd-server');
  return { version, unpack: (folder) => unpack(origin.download('etcd-server'), work, folder, version) };
}

function unpack(deb, work, folder, version) {
  const field = (name) => run('dpkg-deb', ['--field', deb, name]).trim();
  const [libc = 'libc6', minor = '0'] = /libc6 \(>= 2\.(\d+)[^)]*\)/.exec(field('Depends')) ?? [];
  if (Number(minor) > OLDEST_GLIBC) throw new Problem(`etcd ${version} needs ${libc}, which Debian 12 lacks`);
  const files = join(work, 'files');
  run('dpkg-deb', ['--extract', deb, files]);
  cpSync(join(files, 'usr/bin/etcd'), join(folder, 'etcd'));
  const notices = [
    readFileSync(join(files, 'usr/share/doc/etcd-server/copyright'), 'utf8').trim(),
    'It is linked with code from these source packages of Debian, which have their own copyright files:',
    field('Static-Built-Using').replaceAll(', ', '\n'),
  ];
  writeFileSync(join(folder, 'copyright'), notices.join('\n\n'));
  writeFileSync(join(folder, 'depends'), libc);
}
