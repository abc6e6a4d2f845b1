// Builds the directory tree of the .deb. The RPM begins with the same one.
import { createHash } from 'node:crypto';
import {
  chmodSync,
  cpSync,
  lstatSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { filesBelow, inRepository, repository } from '../lib/checkout.mjs';
import { changelog } from './changelog.mjs';
import { copyright } from './copyright.mjs';
import { librariesInProgram } from './modules.mjs';

/**
 * Copies pgcm and the files that it reads at run time into the folder `target`.
 * @returns {import('./copyright.mjs').Part[]} the bundled npm packages, for the copyright file
 */
export function addProgram(target) {
  for (const name of ['dist/pgcm', 'proto', 'templates', 'package.json']) {
    cpSync(inRepository(name), join(target, name), { recursive: true });
  }
  // Debian wants all licences in the copyright file.
  rmSync(join(target, 'dist/pgcm/LICENSES.txt'));
  return librariesInProgram();
}

/** Adds /usr/bin/pgcm, the systemd units, the system users, the resource agent, the alert rules and the dashboard. */
export function addSystemFiles(root) {
  const units = readdirSync(inRepository('systemd'));
  const copies = {
    'package/pgcm': 'usr/bin/pgcm',
    'package/memory-generator': 'usr/lib/systemd/system-generators/pgcm-memory-generator',
    'package/sysusers.conf': 'usr/lib/sysusers.d/pgcm.conf',
    'package/lintian-overrides': 'usr/share/lintian/overrides/pgcm',
    'package/needrestart.conf': 'etc/needrestart/conf.d/pgcm.conf',
    'package/logrotate.conf': 'etc/pgcm-logrotate.conf',
    monitoring: 'usr/share/pgcm/monitoring',
    'agent/postgresql': 'usr/lib/ocf/resource.d/pgcm/postgresql',
    ...Object.fromEntries(
      units.map((name) => [
        `systemd/${name}`,
        name.endsWith('.conf') ? `usr/lib/pgcm/systemd/${name}` : `usr/lib/systemd/system/${name}`,
      ]),
    ),
  };
  for (const [from, to] of Object.entries(copies))
    cpSync(inRepository(from), join(root, to), { recursive: true });
}

export function addDocuments(root, { version, date, parts, texts }) {
  const maintainer = /^Maintainer: (.*)/m.exec(templateOf('control'))[1];
  const files = {
    'usr/lib/pgcm/help.txt': texts.help(),
    'usr/share/doc/pgcm/copyright': copyright(parts),
    'usr/share/doc/pgcm/changelog.gz': changelog({ version, maintainer, date, wrap: texts.wrap }),
    'usr/share/man/man8/pgcm.8.gz': texts.manual(version),
    'usr/share/bash-completion/completions/pgcm': texts.bashCompletion(),
    'usr/share/zsh/vendor-completions/_pgcm': texts.zshCompletion(),
    'usr/share/fish/vendor_completions.d/pgcm.fish': texts.fishCompletion(),
  };
  for (const [name, text] of Object.entries(files)) {
    write(join(root, name), name.endsWith('.gz') ? gzipSync(text, { level: 9 }) : text);
  }
  // Error messages refer to these pages.
  for (const name of texts.manualFiles(repository))
    cpSync(inRepository(name), join(root, 'usr/share/doc/pgcm', name));
}

/** Adds the files for dpkg: the control file, the maintainer scripts and the checksums. */
export function addControl(root, { version, architecture, depends, recommends, platform }) {
  const files = filesBelow(root).filter((file) => lstatSync(file).isFile());
  const bytes = files.reduce((sum, file) => sum + statSync(file).size, 0);
  const size = String(Math.ceil(bytes / 1024));
  const values = {
    version,
    architecture,
    depends: depends.join(', '),
    recommends: recommends.map((name) => `, ${name}`).join(''),
    size,
  };
  for (const name of ['control', 'preinst', 'postinst', 'prerm', 'postrm', 'triggers']) {
    write(join(root, 'DEBIAN', name), filledIn(name, platform, values));
  }
  const isSetting = (file) => file.startsWith(join(root, 'etc/'));
  write(
    join(root, 'DEBIAN/conffiles'),
    files
      .filter(isSetting)
      .map((file) => `${file.slice(root.length)}\n`)
      .join(''),
  );
  const sums = files
    .filter((file) => !isSetting(file))
    .map((file) => {
      const sum = createHash('md5').update(readFileSync(file)).digest('hex');
      return `${sum}  ${file.slice(root.length + 1)}\n`;
    });
  write(join(root, 'DEBIAN/md5sums'), sums.join(''));
}

/**
 * Lists systemd units for the maintainer scripts. `services` are the units that run pgcm: a package upgrade restarts
 * them, and a package removal stops them. `triggers` are the sockets and timers that start these services. Services
 * that run other programs, such as etcd, are in neither list. Nor is the relay, whose end would close all sessions.
 */
function ownUnits() {
  const names = readdirSync(inRepository('systemd')).filter((name) => !name.startsWith('pgcm-relay.'));
  const runsPgcm = (name) =>
    /^ExecStart=\/usr\/bin\/pgcm /m.test(readFileSync(inRepository('systemd', name), 'utf8'));
  return {
    services: names.filter((name) => name.endsWith('.service') && runsPgcm(name)).join(' '),
    triggers: names.filter((name) => /\.(socket|timer)$/.test(name)).join(' '),
  };
}

/** A file of package/, with the words between at signs replaced. */
export function filledIn(name, platform, more = {}) {
  const values = {
    ...ownUnits(),
    platform: platform.name,
    pgbouncer: platform.pgbouncer,
    postgresRoots: platform.postgresRoot('*'),
    ...more,
  };
  return templateOf(name).replace(/@(\w+)@/g, (_, key) => values[key]);
}

function templateOf(name) {
  return readFileSync(inRepository('package', name), 'utf8');
}

export function write(path, content) {
  mkdirSync(dirname(path), { recursive: true });
  writeFileSync(path, content);
}

/** Sets the mode of every file and folder, because the modes in the checkout depend on the user's umask. */
export function setModes(folder) {
  chmodSync(folder, 0o755);
  for (const entry of readdirSync(folder, { withFileTypes: true })) {
    const path = join(folder, entry.name);
    if (entry.isDirectory()) setModes(path);
    else if (entry.isFile()) chmodSync(path, isProgram(path) ? 0o755 : 0o644);
  }
}

function isProgram(path) {
  return /\/(bin\/(pgcm|node)|etcd\/etcd|(DEBIAN|pgcm\/scripts)\/(pre|post)(inst|rm)|system-generators\/.+|resource\.d\/pgcm\/postgresql)$/.test(
    path,
  );
}
