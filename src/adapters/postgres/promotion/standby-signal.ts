import { constants, open, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import type { Milliseconds } from '../../../domain/time.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { sleep } from '../../../util/time/deadline.js';
import { syncFolder } from '../files.js';

const POLL_INTERVAL: Milliseconds = 10;

/**
 * A promotion removes standby.signal. This puts the file back, so that PostgreSQL always restarts as a standby.
 * PostgreSQL reads it only at its start, and has a dozen flushes left after the removal. So the file is put back at
 * once, and synced beside those.
 */
export async function keepingStandbySignal(
  dataDirectory: string,
  promotion: () => Promise<void>,
): Promise<void> {
  const path = join(dataDirectory, 'standby.signal');
  const ended = new AbortController();
  const putBack = async (): Promise<void> => {
    while (!ended.signal.aborted && (await ifExists(stat(path))) !== undefined)
      await sleep(POLL_INTERVAL, ended.signal);
    await createDurably(path);
  };
  const results = await Promise.allSettled([promotion().finally(() => ended.abort()), putBack()]);
  for (const result of results) if (result.status === 'rejected') throw result.reason;
  // If somebody else had removed the file before, PostgreSQL has now removed the new one.
  if ((await ifExists(stat(path))) === undefined) await createDurably(path);
}

/** An empty file cannot be half written, so it needs no rename. Both syncs share one commit of the journal. */
async function createDurably(path: string): Promise<void> {
  const file = await open(path, constants.O_CREAT | constants.O_RDONLY, 0o600);
  await Promise.all([file.sync().finally(() => file.close()), syncFolder(dirname(path))]);
}
