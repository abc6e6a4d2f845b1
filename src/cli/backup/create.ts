import { restoreFirstMember } from '../../operations/restore/first-member.js';
import type { ConfigOf } from '../../config/options.js';
import type { ServerState } from '../../domain/server.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { progressLines } from './into.js';
import { sourceKit } from './source.js';
import { parseTarget, targetInWords } from './target.js';
import { backupStoreOf } from '../../daemons/parts.js';
import { EtcdNotifyStore } from '../../adapters/etcd/stores/operations/notify-store.js';

interface Parts {
  readonly config: ConfigOf<'create'>;
  readonly etcd: Etcd;
  readonly options: ServerOptions;
  readonly say: (text: string) => unknown;
}

/** `pgcm create --from-backup`. The new cluster goes on using the repository. */
export async function restore(
  { config, etcd, options, say }: Parts,
  state: ServerState,
  signal: AbortSignal,
): Promise<{ readonly system: string; readonly timeline: number; readonly position: bigint }> {
  const { repository, policy, secrets } = await sourceKit(config);
  const target = parseTarget(config.to || 'latest', new Date());
  if (target.kind === 'time') say(`The target is ${targetInWords(target)}.`);
  const source = {
    repository,
    policy,
    target,
    isForced: config.force,
    hadOuterFiles: (secrets?.place.configFile ?? '') !== '',
    onProgress: progressLines((text) => say(text.trim())),
  };
  const { control, spec, notes } = await restoreFirstMember(options, state, source, signal);
  const store = backupStoreOf(etcd);
  await store.putRepository(repository, signal);
  await store.putFirstSpec(spec, signal);
  await new EtcdNotifyStore(etcd, store).noteRestore(signal);
  for (const note of notes) say(note);
  return { system: control.systemIdentifier, timeline: control.timeline, position: control.checkpoint };
}
