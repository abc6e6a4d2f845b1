import type { Etcd } from '../../adapters/etcd/client/client.js';
import { recoveryKeys } from '../../adapters/etcd/stores/keys.js';
import { places } from '../../setup/places.js';
import { parseStored } from '../../setup/stored-file.js';
import type { System } from '../../setup/system.js';
import { removeDurably } from '../../adapters/postgres/files.js';
import { recoveryFiles } from './places.js';
import { recoveryPlan } from './plan.js';

interface Given {
  readonly system: System;
  readonly etcd: Etcd;
  readonly stateDirectory: string;
  readonly signal: AbortSignal;
}

/** Deletes the plan of a `pgcm recover` that ended before it had decided anything, once the cluster has gone on without it. */
export async function dropAbandonedPlan({ system, etcd, stateDirectory, signal }: Given): Promise<void> {
  const text = await system.read(places.recovering);
  // A running recovery keeps this unit stopped from before it writes its plan until it has stored its notice.
  if (text === undefined || !(await system.isActive('pgcm-supervise'))) return;
  const { notice } = parseStored(recoveryPlan, text, places.recovering);
  const inEtcd = await etcd.get(recoveryKeys.notice, signal).catch(() => undefined);
  if (inEtcd === undefined) return;
  const stored = [inEtcd.kv?.value.toString(), await system.read(recoveryFiles(stateDirectory).notice)];
  if (!stored.includes(notice) && (await system.read(places.recovering)) === text)
    await removeDurably(places.recovering);
}
