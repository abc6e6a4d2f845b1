import { PgcmError } from '../../../domain/errors.js';
import { titleOf, type Operation } from '../../../domain/operations/operation.js';
import { mayDropKept, type KeptAfter, type KeptPermit } from '../../../domain/permits/kept-data.js';
import { dropRetired } from '../disk/places.js';
import { FORMER_VERSION, KEPT, sideFolders } from '../disk/side-folders.js';
import type { ServerOptions } from '../options.js';
import { KILL_LIMIT, killProcesses } from '../process/processes.js';

/** Deletes the data that this member has kept from before each restore, or each upgrade. */
export async function dropKept(options: ServerOptions, { scope }: KeptPermit): Promise<void> {
  for (const folder of await sideFolders(options, scope === 'restore' ? KEPT : FORMER_VERSION)) {
    await killProcesses(folder, KILL_LIMIT, new AbortController().signal);
    await dropRetired(options, folder);
  }
}

/** @throws PgcmError `refused` */
export function requireKeptPermit(
  { member }: ServerOptions,
  after: KeptAfter,
  operation: Operation,
): KeptPermit {
  const permit = mayDropKept(after, operation);
  if (permit !== undefined) return permit;
  throw new PgcmError(
    'refused',
    `${member} keeps its data from before the ${after}, because "${titleOf(operation)}" does not give it up. See: pgcm ${after} --help`,
  );
}
