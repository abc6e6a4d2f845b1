import type { KeptCommits } from '../../domain/replication/lost-wal.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import { System } from '../../setup/system.js';
import { requireYes } from '../confirm.js';
import type { CommandContext } from '../context.js';
import { asDataOwner } from './commands.js';
import { ArchiveStatus } from '../../adapters/postgres/archive/archive-status.js';
import { isEarlierData } from '../../adapters/postgres/data/state-files.js';

/** `pgcm rejoin` on a member that has commits which the primary has lost. Its `pgcm supervise` does the repair. */
export async function giveUpCommits(context: CommandContext<'rejoin'>, kept: KeptCommits): Promise<void> {
  const { config, flags, signal, stdout } = context;
  stdout.write(
    `${describeLostCommits(kept)}. These will be discarded. To save them first, run: pgcm salvage\n`,
  );
  const stateDirectory = config['agent-state-dir'];
  if (await isEarlierData({ stateDirectory }))
    stdout.write(await unarchivedWarning(kept.name, config['postgres-data-dir']));
  if (config['dry-run']) return;
  if (!kept.isGivenUp && !(config.yes && flags?.has('yes') === true)) await requireYes(context);
  const owner = { system: new System(signal), signal, configFile: config['config-file'], stateDirectory };
  await asDataOwner(owner, 'give-up');
  stdout.write(
    `pgcm supervise now repairs ${kept.name}, and makes it a standby. To watch that, run: pgcm status\n`,
  );
}

/** pgcm cannot tell whether such WAL is the cluster's, so the repair does not save it. */
async function unarchivedWarning(member: string, dataDirectory: string): Promise<string> {
  const status = new ArchiveStatus(dataDirectory);
  const ready = await status.names('ready');
  if (ready.length === 0) return '';
  return `This also discards the WAL files (${ready.length}) that ${member} has not archived. If it wrote them as this cluster's primary, your archive may lack them: copy ${status.wal} first.\n`;
}
