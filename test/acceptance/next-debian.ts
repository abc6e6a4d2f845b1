import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { cacheRoot } from '../../playground/paths.js';

/** This machine's apt works on the host's list of installed packages. */
const DOWNLOAD = `set -e
  cache=$0 run=$1 edit=$2
  shift 2
  mkdir -p "$cache/lists/partial" "$cache/archives/partial"
  apt() {
    apt-get -qq --yes -o Dir::Etc::sourcelist="$run/sources.list" -o Dir::Etc::sourceparts=- -o Dir::State::status="$run/status" \\
      -o Dir::State::extended_states="$run/extended_states" -o Dir::State::lists="$cache/lists" -o Dir::Cache="$run" \\
      -o Dir::Cache::archives="$cache/archives" -o APT::Sandbox::User=root -o APT::Install-Recommends=true -o Acquire::GzipIndexes=false "$@"
  }
  sed -i "$edit" "$run/sources.list"
  apt update
  apt autoclean
  apt --download-only "$@"
  tar -cf "$run/packages.tar" -C "$cache" lists archives`;

/**
 * For each release: the script for sed that changes a host's sources. Unstable has no suites for updates. apt takes from
 * experimental only what unstable lacks, or what the command asks for.
 */
const SOURCES = { trixie: 's/bookworm/trixie/', sid: '/trixie-/d; s/trixie/sid/p; s/ sid / experimental /' };

/** Downloads what a host needs for this command of apt, because the hosts have no internet. */
async function share(
  hosts: Hosts,
  host: string,
  release: keyof typeof SOURCES,
  command: readonly string[],
): Promise<void> {
  const cache = join(cacheRoot(process.env), 'hosts', `next-${release}`);
  mkdirSync(cache, { recursive: true });
  const folder = mkdtempSync(join(cache, 'run-'));
  try {
    await hosts.fetch(host, '/var/lib/dpkg/status', join(folder, 'status'));
    await hosts.fetch(host, '/etc/apt/sources.list', join(folder, 'sources.list'));
    await promisify(execFile)('sh', ['-c', DOWNLOAD, cache, folder, SOURCES[release], ...command], {
      timeout: 30 * 60_000,
    });
    await hosts.copy(join(folder, 'packages.tar'), host, '/root/packages.tar');
    await hosts.check(host, 'tar -xf packages.tar -C /mnt/shared && rm packages.tar', { timeoutMs: 300_000 });
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/** On a host, this stands for the change of the sources and for `apt update`. */
const use = (release: keyof typeof SOURCES): string => `sed -i '${SOURCES[release]}' /etc/apt/sources.list
  printf '%s\\n' 'Dir::State::lists "/mnt/shared/lists";' 'Dir::Cache::archives "/mnt/shared/archives";' 'APT::Keep-Downloaded-Packages "true";' \\
    'Binary::apt::APT::Keep-Downloaded-Packages "true";' 'Dpkg::Options { "--force-unsafe-io"; };' >/etc/apt/apt.conf.d/99shared`;

export const USE_DEBIAN_13 = use('trixie');

export function shareDebian13(hosts: Hosts, host: string, further: readonly string[]): Promise<void> {
  return share(hosts, host, 'trixie', ['full-upgrade', ...further]);
}

/** Installs pgcm's package on a host with Debian 13, and these packages from Debian unstable. */
export async function installFromUnstable(
  hosts: Hosts,
  host: string,
  pgcm: string,
  packages: readonly string[],
): Promise<void> {
  const install = ['install', '--no-install-recommends', ...packages];
  await share(hosts, host, 'sid', [...install, pgcm]);
  await hosts.copy(pgcm, host, '/root/pgcm.deb');
  await hosts.check(host, use('sid'));
  await hosts.check(host, `DEBIAN_FRONTEND=noninteractive apt-get --yes ${install.join(' ')} ./pgcm.deb`, {
    timeoutMs: 600_000,
  });
}
