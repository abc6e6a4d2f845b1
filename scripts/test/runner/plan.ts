// Adds what earlier runs know to the selected files, and leaves out those that are not due or not in this shard.
import type { Checkout } from './checkout.js';
import { nextTurns } from './gate.js';
import type { Journal, Keyed } from './journal.js';
import { later, type LastPass, type Records } from './records.js';
import { shardOf, type Job } from './schedule.js';
import type { TestFile, Wanted } from './selection.js';
import { isShort } from './stages.js';

export type Planned = TestFile & Job & Keyed & { readonly lastPass: LastPass | undefined };

/** These variables change where things are kept, or how results are judged, but no result. */
const harmless = ['PGCM_ALLOW_SKIPPED', 'PGCM_HOST_LOGS', 'PGCM_PLAYGROUND_CACHE', 'PGCM_PLAYGROUND_DIR'];

export function plan(
  { shard, isGate, isDue }: Wanted,
  files: readonly TestFile[],
  checkout: Checkout,
  { records, journal }: { readonly records: Records; readonly journal: Journal },
): readonly Planned[] {
  const all = files.map((file) => {
    // Shards must agree, so they cannot use what only this machine knows.
    const lastPass = later(records[file.id], shard === undefined ? journal.lastPass(file.id) : undefined);
    const seconds = lastPass?.seconds ?? (isShort(file.stage.kind) ? 1 : undefined);
    const subjectKey = file.isQuick ? undefined : checkout.hash(file.about);
    return {
      ...file,
      lastPass,
      subjectKey,
      passedAt: lastPass?.at,
      ms: seconds === undefined ? undefined : seconds * 1000,
    };
  });
  const turns = nextTurns(all.filter(({ isInGate }) => !isInGate));
  const chosen = all
    .filter((file) => isGate !== true || file.isInGate || turns.includes(file))
    .filter((file) => isDue !== true || (!file.isQuick && file.subjectKey !== file.lastPass?.subject));
  // Only some machines have the part `node`, so it must not change how the rest is split.
  const groups = [true, false].map((isNode) =>
    chosen.filter(({ stage }) => isNode === (stage.part === 'node')),
  );
  return (shard === undefined ? chosen : groups.flatMap((group) => shardOf(group, shard))).map((file) => {
    const variables = Object.entries({ ...process.env, ...file.stage.environment })
      .filter(([name]) => name.startsWith('PGCM_') && !harmless.includes(name))
      .map((variable) => variable.join('='));
    return { ...file, key: checkout.hash(file.inputs, process.version, ...variables.sort()) };
  });
}

/** Quick files take no turns, so only their duration matters, and that of a short unit test does not. */
export function recordsOf(files: readonly Planned[]): Records {
  return Object.fromEntries(
    files.flatMap(({ id, stage, isQuick, lastPass }) =>
      lastPass === undefined || (isShort(stage.kind) && lastPass.seconds <= 5)
        ? []
        : [[id, isQuick ? { seconds: lastPass.seconds } : lastPass]],
    ),
  );
}
