import type { Backup } from '../../domain/backup/backup.js';
import { PgcmError } from '../../domain/errors.js';
import type { ExpiryPermit } from '../../domain/permits/expiry.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';

const labelsOf = (backups: readonly Backup[]): string => backups.map(({ label }) => label).join();

/** The only place that deletes backups and archived WAL. */
export async function expire(
  tool: Pick<PgBackRest, 'inventory' | 'expire' | 'removeBackup'>,
  permit: ExpiryPermit,
  signal: AbortSignal,
): Promise<void> {
  const { surplus, kept } = permit.scope;
  // pgBackRest takes only a number of backups to keep. In another list, that would mean other backups.
  if (labelsOf((await tool.inventory(signal)).allBackups) !== labelsOf([...surplus, ...kept]))
    throw new PgcmError(
      'conflict',
      'its list of backups has changed just before an expiry, so the primary has deleted nothing, and tries again',
    );
  for (const { label } of surplus) {
    try {
      await tool.expire(permit, signal);
      return;
    } catch {
      // pgBackRest writes its list of backups before it deletes any, so a full repository first needs some room. Each
      // storage has its own words for being full. Any other fault shows again below.
      await tool.removeBackup(permit, label, signal);
    }
  }
  await tool.expire(permit, signal);
}
