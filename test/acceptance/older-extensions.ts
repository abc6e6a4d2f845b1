/**
 * Puts Debian 12's PostgreSQL 15 with extensions on a host with Debian 13. pg_upgrade needs the same version of TimescaleDB
 * on both sides, and Debian 12 has neither that nor pgvector. So these are compiled from Debian 13's sources.
 */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { cacheRoot } from '../../playground/paths.js';

export const BUILD_TOOLS: readonly string[] = [
  'cmake',
  'gcc',
  'make',
  'xz-utils',
  'libc6-dev',
  'libicu-dev',
  'libkrb5-dev',
  'libpq-dev',
  'libssl-dev',
];

/** Replaces the files of Debian 12's pg_cron with a newer version, as an update of its package would. */
export const UPDATE_PG_CRON = 'cp -r --remove-destination /root/older/pg-cron/usr /';

const LIMIT = 600_000;

/** The hosts have no internet, so this machine's apt works on a host's list of installed packages. pgcm needs logrotate. */
const DOWNLOAD = `set -e
  mkdir -p lists/partial older/partial
  apt() {
    apt-get -qq -o Dir::Etc::sourcelist="$PWD/sources.list" -o Dir::Etc::sourceparts=- -o Dir::State::lists="$PWD/lists" \\
      -o Dir::State::status="$PWD/status" -o Dir::State::extended_states="$PWD/extended_states" -o Dir::Cache="$PWD" \\
      -o Dir::Cache::archives="$PWD/older" -o APT::Sandbox::User=root "$@"
  }
  sed -i '/trixie-/d; p; h; s/trixie/bookworm/p; g; s/^deb/deb-src/' sources.list
  apt update
  apt install --download-only --no-install-recommends --no-remove postgresql-15-postgis-3 postgresql-15-cron logrotate
  apt source --download-only timescaledb pgvector pg-cron
  apt download postgresql-server-dev-15
  tar -cf downloads.tar older *.orig.tar.* *.deb`;

/** The package with the headers is only unpacked, because it depends on Clang. */
const BUILD = `set -e
  mkdir work && cd work && tar -xf ../downloads.tar
  for package in postgresql-server-dev-15_* older/postgresql-client-15_*; do dpkg-deb --extract $package /; done
  for name in timescaledb pgvector pg-cron; do mkdir $name; tar -xf "$name"_*.orig.tar.?z -C $name --strip-components 1; done
  config=PG_CONFIG=/usr/lib/postgresql/15/bin/pg_config
  cmake -S timescaledb -B build -D$config -DCMAKE_BUILD_TYPE=Release -DCMAKE_C_FLAGS_RELEASE='-O0 -DNDEBUG' \\
    -DAPACHE_ONLY=ON -DUSE_TELEMETRY=OFF -DREGRESS_CHECKS=OFF -DTAP_CHECKS=OFF -DWARNINGS_AS_ERRORS=OFF
  make --silent -j "$(nproc)" -C build install DESTDIR="$PWD/older/timescaledb"
  for name in pgvector pg-cron; do
    make --silent -j "$(nproc)" -C $name install $config with_llvm=no OPTFLAGS= DESTDIR="$PWD/older/$name"
  done
  tar -cf ../older.tar older
  rm -r ../downloads.tar ../work`;

const INSTALL = `set -e
  tar -xf older.tar
  DEBIAN_FRONTEND=noninteractive dpkg --install older/*.deb
  cp -r older/timescaledb/usr /
  cp -r older/pgvector/usr /
  rm older.tar older/*.deb`;

/** The host must have `BUILD_TOOLS`. Only the first call needs network access. */
export async function installOlderExtensions(hosts: Hosts, host: string): Promise<void> {
  const installed = await hosts.check(host, "dpkg-query --show 'lib*' 'postgresql*'");
  const key = createHash('sha256')
    .update(installed + DOWNLOAD + BUILD)
    .digest('hex')
    .slice(0, 16);
  const cached = join(cacheRoot(process.env), 'hosts', 'older-extensions', `${key}.tar`);
  if (!existsSync(cached)) await build(hosts, host, cached);
  await hosts.copy(cached, host, '/root/older.tar');
  await hosts.check(host, INSTALL, { timeoutMs: LIMIT });
}

async function build(hosts: Hosts, host: string, result: string): Promise<void> {
  mkdirSync(dirname(result), { recursive: true });
  const folder = mkdtempSync(`${result}-`);
  try {
    await hosts.fetch(host, '/var/lib/dpkg/status', join(folder, 'status'));
    await hosts.fetch(host, '/etc/apt/sources.list', join(folder, 'sources.list'));
    await promisify(execFile)('sh', ['-c', DOWNLOAD], { cwd: folder, timeout: LIMIT });
    await hosts.copy(join(folder, 'downloads.tar'), host, '/root/downloads.tar');
    await hosts.check(host, BUILD, { timeoutMs: LIMIT });
    await hosts.fetch(host, '/root/older.tar', join(folder, 'older.tar'));
    renameSync(join(folder, 'older.tar'), result);
  } finally {
    rmSync(folder, { recursive: true });
  }
}
