import { randomUUID } from 'node:crypto';
import { EtcdJournal } from '../adapters/etcd/stores/operations/journal.js';
import type { CommandName } from '../config/options/commands.js';
import { describeError } from '../domain/errors.js';
import { silentLog } from '../domain/log.js';
import { isAppEtcdUser } from './app-host.js';
import { connected } from './connected.js';
import type { CommandContext } from './context.js';

/** Adds a finished command to the history. The change is made by then, so a failure is only a warning. */
export async function recordChange(
  kind: CommandName,
  text: string,
  by: string,
  {
    config,
    signal,
    stderr,
  }: Pick<CommandContext<'history'>, 'signal' | 'stderr'> & Parameters<typeof connected>[0],
): Promise<void> {
  // An application host may not write to the history, and changes only itself.
  if (await isAppEtcdUser(config)) return;
  const entry = { id: randomUUID(), at: new Date().toISOString(), kind, by, text };
  try {
    await connected({ config, log: silentLog }, (etcd) =>
      new EtcdJournal(etcd).add({ ...entry, elapsed: undefined, outcome: undefined }, signal),
    );
  } catch (error) {
    stderr.write(`pgcm: this change is made, but is not in the history: ${describeError(error)}\n`);
  }
}
