// Makes the RPM from the directory tree that both packages share.
import { readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { filesBelow } from '../../lib/checkout.mjs';
import { filledIn, setModes, write } from '../files.mjs';
import { run } from '../run.mjs';
import { requiredPackages } from './libraries.mjs';

export const rpmArchitectures = { amd64: 'x86_64', arm64: 'aarch64' };

/** rpm removes these folders with the package. All others belong to the system. */
const ownFolders = [
  '/usr/lib/pgcm',
  '/usr/share/pgcm',
  '/usr/share/doc/pgcm',
  '/usr/lib/ocf/resource.d/pgcm',
];

export function makeRpm(root, rpm, { version, architecture, texts, environment }) {
  adapt(root, texts);
  setModes(root);
  const work = `${root}-work`;
  rmSync(work, { recursive: true, force: true });
  const script = (name) => filledIn(name, texts.rhel).replaceAll('%', '%%');
  const values = {
    version,
    requires: requiredPackages(root).join(', '),
    preinst: script('preinst'),
    postrm: script('postrm'),
    files: fileList(root),
  };
  write(join(work, 'pgcm.spec'), filledIn('pgcm.spec', texts.rhel, values));
  const settings = {
    _topdir: work,
    _tmppath: work,
    _dbpath: join(work, 'database'),
    _rpmdir: work,
    _rpmfilename: 'pgcm.rpm',
    _buildhost: 'localhost',
    _binary_payload: 'w3.zstdio',
    _binary_filedigest_algorithm: '8',
    _build_id_links: 'none',
    // The programs are stripped already, and may be of another architecture.
    __os_install_post: '%{nil}',
    debug_package: '%{nil}',
    use_source_date_epoch_as_buildtime: '1',
    clamp_mtime_to_source_date_epoch: '1',
    pgcm_tree: root,
  };
  const defines = Object.entries(settings).flatMap((pair) => ['--define', pair.join(' ')]);
  const target = `${rpmArchitectures[architecture]}-linux`;
  run('rpmbuild', ['-bb', '--quiet', '--target', target, ...defines, join(work, 'pgcm.spec')], environment);
  renameSync(join(work, 'pgcm.rpm'), rpm);
  rmSync(work, { recursive: true });
}

function adapt(root, { rhel, forPlatform }) {
  const at = (path) => join(root, path);
  const edit = (path, change) => writeFileSync(at(path), change(readFileSync(at(path), 'utf8')));
  for (const path of ['usr/share/lintian', 'usr/share/doc/pgcm/changelog.gz'])
    rmSync(at(path), { recursive: true });
  renameSync(at('usr/share/zsh/vendor-completions'), at('usr/share/zsh/site-functions'));
  edit('usr/lib/systemd/system/pgcm-pgbouncer@.service', (unit) => forPlatform(unit, rhel));
  // An older logrotate, such as RHEL 9's, may try to replace /dev/null.
  edit('usr/lib/systemd/system/pgcm-logs.service', (unit) =>
    unit.replace('--state /dev/null', '--state /run/postgresql/pgcm-logrotate.state'),
  );
  // PgBouncer runs as postgres, but only the server's package creates that user and its folder for sockets.
  edit(
    'usr/lib/sysusers.d/pgcm.conf',
    (users) => `${users}u postgres 26 "PostgreSQL Server" ${rhel.postgresHome} /usr/bin/bash\n`,
  );
  write(at('usr/lib/tmpfiles.d/pgcm.conf'), 'd /run/postgresql 0755 postgres postgres -\n');
  for (const name of ['postinst', 'prerm']) write(at(`usr/lib/pgcm/scripts/${name}`), filledIn(name, rhel));
}

function fileList(root) {
  const others = filesBelow(root)
    .map((path) => path.slice(root.length))
    .filter((path) => !ownFolders.some((folder) => path.startsWith(`${folder}/`)))
    .map((path) => (path.startsWith('/etc/') ? `%config(noreplace) ${path}` : path));
  return ['%defattr(-,root,root,-)', ...ownFolders, ...others].join('\n');
}
