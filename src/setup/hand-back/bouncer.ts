import { moveTree, removeFile } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { extraEndpoints, pooledEndpoint } from '../programs/endpoints.js';
import { places } from '../places.js';
import type { System } from '../system.js';
import { copiesOf } from '../takeover/copies.js';

/** Gives PgBouncer the files that it had before pgcm. It stays stopped. */
export async function restoreBouncer(system: System, note: (text: string) => void): Promise<void> {
  const template = places.bouncerTemplate;
  if ((await system.read(template)) === undefined) return;
  // A setup that has failed early has left the site's files in place, without a copy.
  const written = (await system.run('find', [places.bouncer, '-maxdepth', '1', '-user', 'pgcm-proxy'])).split(
    '\n',
  );
  // The folder comes first, so that pgcm-proxy can no longer put links into it. Five digits also clear setgid.
  await system.run('chown', ['--no-dereference', 'root:root', places.bouncer]);
  await system.run('chmod', ['00755', places.bouncer]);
  for (const path of [...extraEndpoints.map(({ ini }) => ini), places.bouncerRules]) await removeFile(path);
  for (const path of [pooledEndpoint.ini, places.bouncerUsers]) {
    const copy = (await copiesOf(path)).at(-1);
    if (copy !== undefined) await system.run('cp', ['--archive', '--remove-destination', '--', copy, path]);
    // Earlier releases kept no copy of the users. pgcm's own file has the password hashes of the roles.
    else if (written.includes(path))
      await system.write(path, '', { owner: 'postgres:postgres', mode: 0o640 });
  }
  await ifExists(moveTree(template, `${template}.before-leave`));
  note(
    'PgBouncer is stopped, and has its old configuration. If you used it before pgcm, run: systemctl enable --now pgbouncer',
  );
}
