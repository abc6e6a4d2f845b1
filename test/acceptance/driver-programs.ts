/** Installs the programs of test/drivers on a host. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import {
  cpSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
} from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { runChecked } from '../../playground/exec.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { cacheRoot, makePrivate, repository } from '../../playground/paths.js';
import { driverPackages } from './driver-packages.js';

/** The folder of the programs on the host. */
export const programs = '/opt/drivers';

const sources = join(repository, 'test/drivers');
const archive = '/root/drivers.tar';
const patient = { timeoutMs: 10 * 60_000 };

/** The first call for a Debian release downloads npm packages and compiles. Later calls use the cache. */
export async function installPrograms(hosts: Hosts, host: string, release: string): Promise<void> {
  const cache = join(cacheRoot(process.env), 'hosts', release, driverPackages.name, 'programs');
  const cached = join(cache, `${keyOfSources()}.tar`);
  const unpack = async (file: string): Promise<void> => {
    await hosts.copy(file, host, archive);
    await hosts.check(host, `mkdir ${programs} && tar -xf ${archive} -C ${programs}`, patient);
  };
  if (existsSync(cached)) return unpack(cached);
  makePrivate(cache);
  const work = mkdtempSync(join(cache, 'building-'));
  try {
    const [folder, file] = [join(work, 'drivers'), join(work, 'drivers.tar')];
    cpSync(sources, folder, { recursive: true });
    const options = ['--prefix', folder, '--ignore-scripts', '--no-audit', '--no-fund', '--prefer-offline'];
    await promisify(execFile)('npm', ['ci', ...options], { timeout: patient.timeoutMs });
    await runChecked('tar', ['-cf', file, '-C', folder, '.'], patient);
    await unpack(file);
    await hosts.check(host, `cd ${programs} && sh build.sh && tar -cf ${archive} .`, patient);
    await hosts.fetch(host, archive, file);
    renameSync(file, cached);
  } finally {
    rmSync(work, { recursive: true });
  }
}

function keyOfSources(): string {
  const sum = createHash('sha256').update(driverPackages.packages.join(' '));
  for (const name of readdirSync(sources, { recursive: true, encoding: 'utf8' }).sort()) {
    const file = join(sources, name);
    if (statSync(file).isFile()) sum.update(`\0${name}\0`).update(readFileSync(file));
  }
  return sum.digest('hex').slice(0, 16);
}
