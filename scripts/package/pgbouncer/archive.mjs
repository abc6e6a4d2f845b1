// Downloads packages of a Debian release with apt, which verifies Debian's signatures. Needs no root, and leaves the
// package lists of this machine alone.
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { Problem } from '../../lib/problem.mjs';
import { run } from '../run.mjs';

const keyring = '/usr/share/keyrings/debian-archive-keyring.gpg';

/** The main archive and the security archive of one Debian release, or one suite of somebody else's archive. */
export class Archive {
  /**
   * @param {string} folder a new folder for apt's files
   * @param {string} release Debian's code name
   * @param {string} architecture
   * @param {{ url: string, keyring: string }} [other] an archive in place of Debian's, and the keys that may sign it
   */
  constructor(folder, release, architecture, other) {
    if (other === undefined && !existsSync(keyring)) {
      throw new Problem(
        `Debian's signing keys are missing (${keyring}). On Debian or Ubuntu: apt install debian-archive-keyring`,
      );
    }
    this.folder = folder;
    this.release = release;
    this.other = other;
    this.architecture = architecture;
    for (const name of ['lists/partial', 'archives/partial', 'empty']) {
      mkdirSync(join(folder, name), { recursive: true });
    }
    // No package counts as installed. apt also puts dpkg's lock beside this file.
    writeFileSync(join(folder, 'status'), '');
    // apt reads this file after the configuration of this machine, so settings such as proxies still apply.
    const settings = {
      'Dir::State': folder,
      'Dir::State::lists': join(folder, 'lists'),
      'Dir::State::status': join(folder, 'status'),
      'Dir::Cache': folder,
      'Dir::Cache::archives': join(folder, 'archives'),
      'Dir::Cache::pkgcache': 'pkgcache.bin',
      'Dir::Etc::sourcelist': join(folder, 'sources.list'),
      'Dir::Etc::sourceparts': join(folder, 'empty'),
      'Dir::Etc::preferences': '/dev/null',
      'Dir::Etc::preferencesparts': join(folder, 'empty'),
      'APT::Architecture': architecture,
      'APT::Sandbox::User': userInfo().username,
      'APT::Get::AllowUnauthenticated': 'false',
      'Acquire::AllowInsecureRepositories': 'false',
      'Acquire::Languages': 'none',
    };
    const lines = [
      // The hooks of this machine would work on this machine's own package lists.
      '#clear APT::Update;',
      '#clear APT::Default-Release;',
      `#clear APT::Architectures;\nAPT::Architectures { "${architecture}"; };`,
      ...Object.entries(settings).map(([name, value]) => `${name} "${value}";`),
    ];
    writeFileSync(join(folder, 'apt.conf'), `${lines.join('\n')}\n`);
  }

  /**
   * Downloads the package lists. It fails without the security archive, because that has the newest patches.
   * @param {('deb' | 'deb-src')[]} types
   */
  update(types) {
    const signedBy = this.other?.keyring ?? keyring;
    const suites = this.#suites();
    const lines = types.flatMap((type) =>
      suites.map((one) => `${type} [signed-by=${signedBy}] ${one} main\n`),
    );
    writeFileSync(join(this.folder, 'sources.list'), lines.join(''));
    this.#apt('apt-get', ['update', '--error-on=any']);
  }

  #suites() {
    if (this.other !== undefined) return [`${this.other.url} ${this.release}`];
    const { main, security } = mirrors();
    const suites = [`${main} ${this.release}`];
    // Debian unstable gets its security patches through the main archive.
    return this.release === 'sid' ? suites : [...suites, `${security} ${this.release}-security`];
  }

  newestVersion(name) {
    const record = this.#apt('apt-cache', ['show', '--no-all-versions', name]);
    const [, version] = /^Version: (\S+)$/m.exec(record) ?? [];
    if (version === undefined) throw new Problem(`${this.release} has no package ${name}`);
    return version;
  }

  /** @returns the path of the newest .deb file of this package */
  download(name) {
    this.#apt('apt-get', ['download', name]);
    return filesIn(this.folder).find((file) => file.endsWith('.deb'));
  }

  /** @returns the paths of the .deb files of these packages, and of everything that they depend on */
  downloadWithDependencies(names) {
    this.#apt('apt-get', ['install', '--yes', '--download-only', '--no-install-recommends', ...names]);
    return filesIn(join(this.folder, 'archives')).filter((file) => file.endsWith('.deb'));
  }

  /** @throws Problem unless this release has everything that the .deb file depends on */
  requireInstallable(deb) {
    this.#apt('apt-get', ['install', '--simulate', '--no-install-recommends', deb]);
  }

  /**
   * @param {string} version that of a binary package, which gets a suffix when it is built again
   * @returns the paths of the two archives of its source package
   */
  downloadSource(name, version) {
    this.#apt('apt-get', ['source', '--download-only', `${name}=${version.replace(/\+b\d+$/, '')}`]);
    const find = (kind) => filesIn(this.folder).find((file) => file.includes(`.${kind}.tar.`));
    return { upstream: find('orig'), debian: find('debian') };
  }

  #apt(program, args) {
    return run(program, ['-q', '-c', join(this.folder, 'apt.conf'), ...args], { LC_ALL: 'C' }, this.folder);
  }
}

function filesIn(folder) {
  return readdirSync(folder)
    .sort()
    .map((name) => join(folder, name));
}

/** The mirrors that apt uses on this machine. A machine that does not run Debian gets Debian's public ones. */
function mirrors() {
  const system = existsSync('/etc/os-release') ? readFileSync('/etc/os-release', 'utf8') : '';
  const own = /^ID=debian$/m.test(system) ? /^VERSION_CODENAME=(\w+)$/m.exec(system)?.[1] : undefined;
  const configured = (suite) => {
    if (own === undefined) return undefined;
    const filter = [`RELEASE: ${suite}`, 'COMPONENT: main'];
    const args = ['indextargets', '--no-release-info', '--format', '$(REPO_URI)', ...filter];
    return spawnSync('apt-get', args, { encoding: 'utf8', timeout: 60_000 }).stdout?.match(/\S+/)?.[0];
  };
  return {
    main: configured(own) ?? 'http://deb.debian.org/debian',
    security: configured(`${own}-security`) ?? 'http://deb.debian.org/debian-security',
  };
}
