import { readFileSync, writeFileSync } from 'node:fs';
import { hrtime } from 'node:process';
import { z } from 'zod';
import { parseAddress } from '../../domain/address.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { PauseScope } from '../../domain/routing/bouncer.js';
import type { HoldMemory, KeptHold } from '../../domain/routing/hold.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';

/** When this process began, on the monotonic clock that all processes of the host share. */
const ORIGIN: Milliseconds = Number(hrtime.bigint()) / 1e6 - monotonic();

/**
 * Keeps a hold in a file, which is empty while there is none.
 * @param path in a folder in memory, so these calls cannot block, and a reboot ends the hold
 */
export function holdFile(path: string, scope: () => PauseScope, log: Log): HoldMemory {
  const textOf = ({ route, since, timeout, why }: Omit<KeptHold, 'scope'>): string =>
    JSON.stringify({
      address: route.address,
      revision: String(route.revision),
      since: ORIGIN + since,
      timeout,
      why,
      scope: scope(),
    });
  return {
    inherited: read(path),
    keep(hold) {
      try {
        writeFileSync(path, hold === undefined ? '' : textOf(hold), { mode: 0o600 });
      } catch (error) {
        const text = `pgcm cannot write ${path}, so a restart of the proxy would end a hold. Check this directory`;
        log.warn(events.holdFailed, { error: describeError(error) }, text);
      }
    },
  };
}

function read(path: string): KeptHold | undefined {
  try {
    const json: unknown = JSON.parse(readFileSync(path, 'utf8'));
    const { address, revision, since, ...rest } = z
      .object({
        address: z.string(),
        revision: z.string(),
        // A time in the future comes from before a reboot.
        since: z.number().max(ORIGIN + monotonic()),
        timeout: z.number(),
        why: z.string(),
        scope: z.union([z.literal('all'), z.array(z.string())]),
      })
      .parse(json);
    return {
      ...rest,
      route: { address: parseAddress(address), revision: BigInt(revision) },
      since: since - ORIGIN,
    };
  } catch {
    // Without a known end, no client may wait.
    return undefined;
  }
}
