import { restoreFirstMember, describeFirstMember } from '../../operations/restore/first-member.js';
import type { ConfigOf } from '../../config/options.js';
import type { ServerState } from '../../domain/server.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { progressLine, Steps } from '../../util/tasks/progress.js';
import { sourceKit, type SourceConfig } from './source.js';
import { firstTarget, targetInWords } from './target.js';
import { backupStoreOf } from '../../daemons/parts.js';
import { EtcdNotifyStore } from '../../adapters/etcd/stores/operations/notify-store.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { FollowerTakeover } from '../../operations/follower/take-over.js';
import type { TakeoverSource } from '../../operations/follower/takeover-plan.js';
import { PgcmError } from '../../domain/errors.js';
import { AS_REPLAYED } from '../../domain/backup/restore-target.js';

interface Parts {
  readonly config: ConfigOf<'create'>;
  readonly etcd: Etcd;
  readonly options: ServerOptions;
  readonly say: (text: string) => unknown;
}

const stepsFor = (say: Parts['say']): Steps => new Steps((progress) => say(progressLine(progress)));

/** @param steps for a caller that goes on with other work, and so must end them */
export async function backupSource(
  config: SourceConfig & Pick<ConfigOf<'create'>, 'to' | 'force' | 'clone'>,
  say: Parts['say'],
  steps = stepsFor(say),
): Promise<TakeoverSource> {
  const { repository, policy, secrets } = await sourceKit(config);
  const target = firstTarget(config.to);
  if (target.kind === 'time') say(`The target is ${targetInWords(target)}.`);
  return {
    repository,
    policy,
    target,
    isAsReplayed: config.to === AS_REPLAYED,
    isForced: config.force,
    isClone: config.clone,
    hadOuterFiles: (secrets?.place.configFile ?? '') !== '',
    onProgress: steps.onProgress,
  };
}

/** `pgcm create --from-backup`. The new cluster goes on using the repository, unless it is a clone. */
export async function restore(
  { config, etcd, options, say }: Parts,
  state: ServerState,
  signal: AbortSignal,
): Promise<{ readonly system: string; readonly timeline: number; readonly position: bigint }> {
  const steps = stepsFor(say);
  const source = await backupSource(config, say, steps);
  const takeover = await FollowerTakeover.find(options, source);
  if (takeover === undefined && source.isAsReplayed && state.kind !== 'stopped')
    throw new PgcmError('refused', `--to ${AS_REPLAYED} is for a follower, and ${options.member} is none`);
  await (takeover?.run(signal) ?? restoreFirstMember(options, state, source, signal)).finally(() =>
    steps.end(),
  );
  const { control, spec, notes, hostLists } = await describeFirstMember(options, source.policy, signal);
  const store = backupStoreOf(etcd);
  if (spec.backup !== undefined) {
    await store.putRepository(source.repository, signal);
    await new EtcdNotifyStore(etcd, store).noteRestore(signal);
  }
  if (hostLists !== undefined)
    await new EtcdLoginStore(etcd).inherit(hostLists, signal).catch((error: unknown) => {
      // A cluster that is set up by hand has no roles for its hosts, and no right on these keys.
      if (!isDenied(error)) throw error;
    });
  await store.putFirstSpec(spec, signal);
  for (const note of notes) say(note);
  return { system: control.systemIdentifier, timeline: control.timeline, position: control.checkpoint };
}
