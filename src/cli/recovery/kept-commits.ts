import type { KeptCommits } from '../../domain/replication/lost-wal.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import { System } from '../../setup/system.js';
import { requireYes } from '../confirm.js';
import type { CommandContext } from '../context.js';
import { asDataOwner } from './commands.js';

/** `pgcm rejoin` on a member that has commits which the primary has lost. Its `pgcm supervise` does the repair. */
export async function giveUpCommits(context: CommandContext<'rejoin'>, kept: KeptCommits): Promise<void> {
  const { config, flags, signal, stdout } = context;
  stdout.write(
    `${describeLostCommits(kept)}. These will be discarded. To save them first, run: pgcm salvage\n`,
  );
  if (config['dry-run']) return;
  if (!kept.isGivenUp && !(config.yes && flags?.has('yes') === true)) await requireYes(context);
  const stateDirectory = config['agent-state-dir'];
  const owner = { system: new System(signal), signal, configFile: config['config-file'], stateDirectory };
  await asDataOwner(owner, 'give-up');
  stdout.write(
    `pgcm supervise now repairs ${kept.name}, and makes it a standby. To watch that, run: pgcm status\n`,
  );
}
