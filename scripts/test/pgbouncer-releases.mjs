// Puts the PgBouncers of Debian 13 and of Debian unstable into dist/pgbouncer, for the contract tests. They run on every
// release, because they bring Debian 13's libraries. Once they are there, it needs no network.
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { giveToOwner, inRepository, withLock } from '../lib/checkout.mjs';
import { Problem } from '../lib/problem.mjs';
import { say, timed } from '../lib/say.mjs';
import { architectures, ownArchitecture } from '../package/architectures.mjs';
import { Archive } from '../package/pgbouncer/archive.mjs';
import { run } from '../package/run.mjs';

const target = inRepository('dist/pgbouncer');
const releases = { debian13: 'trixie', unstable: 'sid' };

/** @param {string} work an empty folder */
function provide(work) {
  const found = Object.entries(releases).map(([name, release]) => {
    const archive = new Archive(join(work, release), release, ownArchitecture);
    archive.update(['deb']);
    return { name, archive, deb: archive.download('pgbouncer') };
  });
  const needed = found.flatMap(({ deb }) =>
    run('dpkg-deb', ['--field', deb, 'Depends']).match(/\blib[\w.+-]+/g),
  );
  const root = join(work, 'root');
  for (const deb of found[0].archive.downloadWithDependencies([...new Set(needed)]))
    run('dpkg-deb', ['--extract', deb, root]);
  const files = join(target, 'releases');
  rmSync(files, { recursive: true, force: true });
  mkdirSync(files, { recursive: true });
  const libraries = join(root, 'usr/lib', architectures[ownArchitecture].triplet);
  cpSync(libraries, join(files, 'lib'), { recursive: true, verbatimSymlinks: true });
  for (const { name, deb } of found) {
    run('dpkg-deb', ['--extract', deb, root]);
    cpSync(join(root, 'usr/sbin/pgbouncer'), join(files, name));
    const script = `#!/bin/sh
files=\${0%/*}/releases
exec "$files"/lib/ld-linux-* --library-path "$files/lib" "$files/${name}" "$@"
`;
    writeFileSync(join(target, name), script, { mode: 0o755 });
  }
  giveToOwner(inRepository('dist'));
}

const work = mkdtempSync(join(tmpdir(), 'pgcm-releases-'));
try {
  withLock(
    () => say('waiting until another command has finished preparing this checkout'),
    () => {
      if (Object.keys(releases).every((name) => existsSync(join(target, name)))) return;
      timed('the PgBouncers of Debian 13 and Debian unstable', () => provide(work));
    },
  );
} catch (error) {
  if (!(error instanceof Problem)) throw error;
  for (const line of error.lines) say(line);
  process.exitCode = error.status;
} finally {
  rmSync(work, { recursive: true, force: true });
}
