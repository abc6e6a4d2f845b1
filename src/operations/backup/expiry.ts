import type { Backup } from '../../domain/backup/backup.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';

/**
 * The only place that deletes backups and archived WAL.
 * @param surplus the oldest backups, which are to go
 */
export async function expire(
  tool: Pick<PgBackRest, 'inventory' | 'expire' | 'removeBackup'>,
  surplus: readonly Backup[],
  signal: AbortSignal,
): Promise<void> {
  const labels = surplus.map(({ label }) => label);
  const { allBackups } = await tool.inventory(signal);
  const kept = allBackups.filter(({ isFull, label }) => isFull && !labels.includes(label)).length;
  if (kept === 0) return;
  for (const label of labels) {
    try {
      await tool.expire(kept, signal);
      return;
    } catch {
      // pgBackRest writes its list of backups before it deletes any, so a full repository first needs some room. Each
      // storage has its own words for being full. Any other fault shows again below.
      await tool.removeBackup(label, signal);
    }
  }
  await tool.expire(kept, signal);
}
