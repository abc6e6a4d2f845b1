import type { ServerOptions } from '../../adapters/postgres/options.js';
import type { ImportAccess, ImportState } from '../../domain/operations/import.js';
import type { ImportStore } from '../../domain/operations/import-store.js';
import type { Operation, Result } from '../../domain/operations/operation.js';
import type { Pauser, PauseState } from '../../domain/operations/upgrade.js';
import type { Milliseconds } from '../../domain/time.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { OWN, type Flow, type ImportServers } from './servers.js';

/** What one action of `pgcm import` works with. */
export interface ImportTask extends ImportServers {
  readonly operation: Operation;
  readonly access: ImportAccess;
  readonly store: ImportStore;
  readonly options: ServerOptions;
  /** Those of the members. */
  readonly addresses: readonly string[];
  readonly pauser: () => Pauser;
  readonly signal: AbortSignal;
  readonly say: (...lines: readonly string[]) => Promise<void>;
  /** Shows what the operation waits for. Never fails. */
  readonly progress: (what: string, share?: number) => Promise<void>;
}

export type ImportEnding = readonly [result: Result, message: string];

export function flowsOf(
  { source, cluster }: ImportServers,
  { id, databases, side }: ImportState,
): readonly Flow[] {
  const [from, to] = side === 'source' ? [source, cluster] : [cluster, source];
  return databases.map(({ name }, at) => ({ database: name, slot: `${OWN}_${id}_${at}`, from, to }));
}

export const namesIn = ({ databases }: ImportState): readonly string[] => databases.map(({ name }) => name);

export const pauseLimit = ({ flags }: Operation): Milliseconds =>
  Number(flags.find((flag) => flag.startsWith('max-pause:'))?.split(':')[1] ?? 0);

type Reached<K> = Extract<PauseState, { kind: K | 'ended' }>;

/** Begins the pause, or only its checks. @returns a function that waits for a state of the pause, or for its end */
export function beginPause(
  { operation, pauser, signal }: ImportTask,
  isTrial: boolean,
): <K extends 'paused' | 'ended'>(kind: K) => Promise<Reached<K>> {
  const [child, changed] = [pauser(), new WakeUp()];
  const upgrade = { version: 0, predicted: 0, limit: pauseLimit(operation) };
  // No server stops, so a checkpoint would save no time.
  const flags = [...operation.flags, 'failover:no-checkpoint:true'];
  child.start({ ...operation, upgrade, flags }, isTrial, () => changed.now());
  return async <K>(kind: K) => {
    for (; ; await changed.wait(undefined, signal)) {
      signal.throwIfAborted();
      const state = child.stateOf(operation, isTrial);
      if (state.kind === kind || state.kind === 'ended') return state as Reached<K>;
    }
  };
}

export async function proxyObstacles({ store, signal }: ImportTask): Promise<readonly string[]> {
  const proxies = await store.proxies(signal);
  if (proxies.length === 0) return ['no pgcm proxy runs. Start one'];
  return proxies.flatMap(({ host, importError = 'it is too old. Upgrade it' }) =>
    importError === '' ? [] : `pgcm proxy on ${host} cannot follow an import: ${importError}`,
  );
}
