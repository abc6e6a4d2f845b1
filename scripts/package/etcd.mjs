// Provides the etcd in pgcm's package. It is that of Debian unstable, because the access control of the stable
// releases' etcd has known bypasses. apt verifies Debian's signature on it.
import {
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
  readFileSync,
} from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { Archive } from './pgbouncer/archive.mjs';
import { run } from './run.mjs';

/** The minor version of glibc in Debian 12, the oldest supported system. */
const OLDEST_GLIBC = 36;

/**
 * @typedef {object} EtcdSource
 * @property {string} [version] that of Debian's package. Absent if pgcm's package gets no etcd
 * @property {string[]} depends
 * @property {string[]} recommends
 * @property {(home: string) => import('./copyright.mjs').Part[]} addTo
 */

/**
 * @param {object} request
 * @param {string} request.architecture
 * @param {boolean} request.looksForUpdate whether to ask Debian for a newer version, although there is an earlier download
 * @param {boolean} request.isRequired
 * @param {typeof download} [fetch]
 * @returns {EtcdSource}
 * @throws Problem if etcd is required, and cannot be had
 */
export function chooseEtcd({ architecture, looksForUpdate, isRequired }, fetch = download) {
  const cache = join(process.env.XDG_CACHE_HOME || join(homedir(), '.cache'), 'pgcm/etcd', architecture);
  const [earlier] = (existsSync(cache) ? readdirSync(cache) : [])
    .filter((name) => /^\d/.test(name))
    .sort((one, other) => statSync(join(cache, other)).mtimeMs - statSync(join(cache, one)).mtimeMs);
  try {
    return sourceIn(cache, earlier === undefined || looksForUpdate ? fetch(cache, architecture) : earlier);
  } catch (error) {
    // An error with a system call is one of the file system, such as a home folder that is read-only.
    if (!(error instanceof Problem) && error.syscall === undefined) throw error;
    const lines = ["Debian unstable's etcd could not be downloaded:", ...error.message.split('\n')];
    if (earlier === undefined && isRequired) throw new Problem(lines);
    for (const line of lines) say(line);
    if (earlier !== undefined) {
      say('using an earlier download, which may lack security updates');
      return sourceIn(cache, earlier);
    }
    say("warning: the package contains no etcd, and recommends the hosts' own instead");
    say('pgcm init refuses the etcd of Debian 12 and 13. Build again with access to a Debian mirror');
    return { depends: [], recommends: ['etcd-server'], addTo: () => [] };
  }
}

function sourceIn(cache, version) {
  const [binary, licence] = ['etcd', 'copyright'].map((name) => join(cache, version, name));
  say(`the package contains etcd ${version} from Debian unstable`);
  return {
    version,
    depends: [readFileSync(join(cache, version, 'depends'), 'utf8')],
    recommends: [],
    addTo(home) {
      cpSync(binary, join(home, 'etcd/etcd'));
      return [{ name: `etcd ${version}`, licence: 'mostly Apache-2.0', texts: [licence] }];
    },
  };
}

/** @returns the version, which is also the name of its folder in the cache */
function download(cache, architecture) {
  mkdirSync(cache, { recursive: true });
  const work = mkdtempSync(join(tmpdir(), 'pgcm-etcd-'));
  try {
    const origin = new Archive(join(work, 'sid'), 'sid', architecture);
    timed('looking for the latest etcd of Debian unstable', () => origin.update(['deb']));
    const version = origin.newestVersion('etcd-server');
    if (!existsSync(join(cache, version))) keep(origin.download('etcd-server'), work, cache, version);
    return version;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

function keep(deb, work, cache, version) {
  const field = (name) => run('dpkg-deb', ['--field', deb, name]).trim();
  const [libc = 'libc6', minor = '0'] = /libc6 \(>= 2\.(\d+)[^)]*\)/.exec(field('Depends')) ?? [];
  if (Number(minor) > OLDEST_GLIBC) throw new Problem(`etcd ${version} needs ${libc}, which Debian 12 lacks`);
  const files = join(work, 'files');
  run('dpkg-deb', ['--extract', deb, files]);
  const result = mkdtempSync(join(cache, 'unfinished-'));
  cpSync(join(files, 'usr/bin/etcd'), join(result, 'etcd'));
  const notices = [
    readFileSync(join(files, 'usr/share/doc/etcd-server/copyright'), 'utf8').trim(),
    'It is linked with code from these source packages of Debian, which have their own copyright files:',
    field('Static-Built-Using').replaceAll(', ', '\n'),
  ];
  writeFileSync(join(result, 'copyright'), notices.join('\n\n'));
  writeFileSync(join(result, 'depends'), libc);
  // Another checkout may have finished the same download in the meantime.
  if (existsSync(join(cache, version))) rmSync(result, { recursive: true });
  else renameSync(result, join(cache, version));
}
