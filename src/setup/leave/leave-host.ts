import { basename, join } from 'node:path';
import { preciousFolders } from '../../adapters/postgres/disk/side-folders.js';
import { WalSpool } from '../../adapters/postgres/archive/wal-spool.js';
import { extraEndpoints } from '../programs/endpoints.js';
import { places } from '../places.js';
import type { Step } from '../steps.js';
import type { System } from '../system.js';
import { giveUpVip } from '../programs/virtual-address.js';
import { removeRestartPolicy } from '../debian/restart-policy.js';

/** What every host does when it leaves. */

/** The folder for what `pgcm leave` must not delete. */
export const KEPT = '/var/backups/pgcm';

export async function turnOff(system: System, ...units: readonly string[]): Promise<void> {
  await system.run('systemctl', ['disable', '--now', '--quiet', ...units]);
}

export const stopBouncers = (system: System): Step => ({
  what: 'stop PgBouncer and pgcm proxy',
  run: async () => {
    await giveUpVip(system);
    await turnOff(
      system,
      'pgcm-proxy',
      'pgbouncer',
      ...extraEndpoints.map(({ unit }) => unit),
      'pgcm-renew.timer',
    );
    await system.run('systemctl', ['stop', 'pgcm-upkeep', 'pgcm-relay.socket', 'pgcm-relay']);
    await removeRestartPolicy(system);
  },
});

/** Stops the services of a database host, except for etcd. PostgreSQL keeps running. */
export async function stopSupervise(system: System): Promise<void> {
  await turnOff(system, 'pgcm-supervise', 'pgcm-join.socket');
  // Other units start these, and they may be missing from a host that was set up by hand.
  for (const unit of ['pgcm-join.service', 'pgcm-hand-over.service', 'pgcm-shutdown.service']) {
    if (await system.isActive(unit)) await system.run('systemctl', ['stop', unit]);
  }
}

export async function keep(system: System, path: string): Promise<void> {
  await system.folder(KEPT, { owner: 'root:root', mode: 0o700 });
  await system.move(path, join(KEPT, basename(path)));
}

/**
 * Deletes pgcm's state directory, except for WAL that the archive still lacks, and for any of the member's data in it.
 * @param spared further folders that stay
 * @returns a note about such WAL
 */
export async function deleteState(
  system: System,
  dataDirectory: string,
  spared: readonly string[] = [],
): Promise<string | undefined> {
  // Each start of etcd or of a renewal starts these again, so they are stopped once more at the end.
  await system.succeeds('systemctl', ['stop', 'pgcm-upkeep', 'pgcm-hand-over']);
  await system.succeeds('systemctl', ['reset-failed', 'pgcm-upkeep']);
  let note: string | undefined;
  for (const spool of await WalSpool.all({ stateDirectory: places.state })) {
    if ((await spool.names()).length === 0) continue;
    await keep(system, spool.folder);
    note = `Your WAL archive lacks the files in ${KEPT}/${spool.systemIdentifier}. Archive them, or take a new base backup.`;
  }
  await system.removeFolders([places.state], [...(await preciousFolders({ dataDirectory })), ...spared]);
  return note;
}
