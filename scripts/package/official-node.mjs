// The Node.js project's own release, for the Debian package. This needs neither micromamba nor binutils.
import { cpSync, existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { architectures } from './architectures.mjs';
import { download, downloadChecked } from './makers.mjs';
import { isInstalled, run } from './run.mjs';

/**
 * Looks for the newest release of the major version. If that fails, an earlier download is used.
 * @param {import('./node.mjs').NodeRequest} request
 * @returns {import('./node.mjs').NodeSource | undefined} undefined if the request has no mirror
 * @throws Problem if there is no earlier download, and none can be made
 */
export function officialNode(request) {
  const { architecture, cache, mirror } = request;
  if (mirror === undefined) return undefined;
  const folder = join(cache, `official-node-${request.version}-${architecture}`);
  try {
    timed(`Node.js ${request.version} from ${mirror}`, () => update(folder, request));
  } catch (error) {
    if (!(error instanceof Problem) || !existsSync(folder)) throw error;
    for (const line of error.lines) say(line);
    say('using the earlier download of Node.js, which may lack security updates');
  }
  const version = versionIn(folder);
  return {
    description: `contains the official release of Node.js ${version}`,
    version,
    addTo: (target) => copy(folder, target, architecture),
  };
}

function versionIn(folder) {
  return readFileSync(join(folder, 'version'), 'utf8');
}

function update(folder, { architecture, mirror, version: major }) {
  const work = `${folder}-unfinished`;
  rmSync(work, { recursive: true, force: true });
  mkdirSync(work, { recursive: true });
  try {
    const list = download(`${mirror}/latest-v${major}.x/SHASUMS256.txt`, join(work, 'digests'));
    const { digest, name, version } = releaseIn(list.toString(), major, architecture);
    if (existsSync(folder) && versionIn(folder) === version) return;
    const archive = join(work, 'archive');
    downloadChecked(`${mirror}/v${version}/${name}.tar.gz`, archive, digest);
    const files = [`${name}/bin/node`, `${name}/LICENSE`];
    run('tar', ['--extract', '--gzip', '--no-same-owner', '--file', archive, '--directory', work, ...files]);
    writeFileSync(join(work, name, 'version'), version);
    rmSync(folder, { recursive: true, force: true });
    renameSync(join(work, name), folder);
  } finally {
    rmSync(work, { recursive: true });
  }
}

/** @param {string} list the text of SHASUMS256.txt */
function releaseIn(list, major, architecture) {
  const platform = `linux-${architectures[architecture].node}`;
  const name = `node-v(?<version>${major}\\.\\d+\\.\\d+)-${platform}`;
  const found = new RegExp(`^(?<digest>[0-9a-f]{64}) +(?<name>${name})\\.tar\\.gz$`, 'm').exec(list);
  if (found === null) throw new Problem(`SHASUMS256.txt lists no Node.js ${major} for ${platform}`);
  return found.groups;
}

function copy(folder, target, architecture) {
  const program = join(target, 'bin/node');
  cpSync(join(folder, 'bin/node'), program);
  const { strip } = architectures[architecture];
  if (isInstalled(strip)) run(strip, ['--strip-unneeded', program]);
  return {
    parts: [{ name: `Node.js ${versionIn(folder)}`, licence: 'MIT', texts: [join(folder, 'LICENSE')] }],
    // The official programs have all other libraries built in.
    depends: ['libc6 (>= 2.28)', 'libatomic1', 'libgcc-s1', 'libstdc++6'],
  };
}
