import { UsageError } from '../../config/load.js';
import { proxyRegistry } from '../../daemons/parts.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import type { ProxyState, SeenProxy } from '../../domain/cluster/switchover.js';
import { PgcmError } from '../../domain/errors.js';
import type { Spec } from '../../domain/operations/spec.js';
import { some } from '../../domain/problems/findings/phrases.js';
import { clusterSpec } from '../../adapters/etcd/stores/operations/operation-records.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { sleep } from '../../util/time/deadline.js';
import type { Context, Opened } from '../operations/request.js';
import { hiddenRules } from './arrange.js';
import { confirmsRules, ROUND, tellProxies } from './confirm.js';
import { unservedRules } from './unserved.js';

/** What a command does before and after it stores other rules. */

interface RulesRun extends Opened {
  readonly context: Context;
}

/**
 * @param isMeant whether a hidden rule is accepted, as with --force or in a rollback
 * @throws PgcmError `refused` if the change has a rule that could never decide a login
 */
export function checkRules(
  { context, known }: RulesRun,
  { before, after }: Readonly<Record<'before' | 'after', readonly string[]>>,
  isMeant: boolean,
): void {
  const { errors, warnings } = hiddenRules(before, after);
  if (errors.length > 0 && !isMeant)
    throw new PgcmError(
      'refused',
      `${errors.slice(0, 3).join('; ')}. The first rule that matches decides. Remove one of the two, or change their order with pgcm config edit`,
    );
  for (const warning of [...errors, ...warnings, ...unservedRules(after, known.members)])
    context.stderr.write(`Warning: ${warning}.\n`);
}

/** The stored spec also holds the last working settings, and grows when a host joins. */
const MOST_BYTES = { settings: 40_000, all: 600_000, forEarlierRelease: 40_000 };

const bytesOf = (spec: Spec): number =>
  Buffer.byteLength(clusterSpec.serialise({ ...spec, working: undefined }));

/** @throws UsageError if a host could not read this spec */
export async function requireRoom({ etcd, context, known }: RulesRun, sealed: Spec): Promise<void> {
  const bytes = bytesOf(sealed);
  if (bytes <= MOST_BYTES.forEarlierRelease) return;
  if (bytesOf({ ...sealed, hba: [] }) > MOST_BYTES.settings)
    throw new UsageError([`the settings must fit into ${MOST_BYTES.settings / 1_000} kB`]);
  if (bytes > MOST_BYTES.all)
    throw new UsageError([`the settings and rules must fit into ${MOST_BYTES.all / 1_000} kB`]);
  const registry = proxyRegistry(etcd, context.config, context.log);
  const [{ proxies }, seen] = await Promise.all([
    registry.list(context.signal),
    registry.seen(context.signal),
  ]);
  // Once the stored spec has passed the limit, a host that is down must not block every change.
  const hasPassed = known.spec !== undefined && bytesOf(known.spec) > MOST_BYTES.forEarlierRelease;
  const old = hasPassed ? possiblyOld(proxies, [], []) : possiblyOld(proxies, seen, known.members);
  if (old.length > 0)
    throw new UsageError([
      `the settings and rules must fit into ${MOST_BYTES.forEarlierRelease / 1_000} kB until this release of pgcm proxy runs on ${some(old)}`,
    ]);
}

/** The hosts that do not show that they have a release after 0.7.0. Only a running proxy can. */
export function possiblyOld(
  proxies: readonly ProxyState[],
  seen: readonly SeenProxy[],
  members: readonly Pick<ListedMember, 'name'>[],
): readonly string[] {
  const isNew = (id: string): boolean => proxies.some((one) => one.id === id && one.clientCopy !== undefined);
  const hosts = new Set(seen.flatMap(({ id, host, member }) => [id, host, member]));
  return [
    ...new Set([...proxies, ...seen].flatMap(({ id }) => (isNew(id) ? [] : id))),
    ...members.flatMap(({ name }) => (hosts.has(name) ? [] : name)),
  ];
}

/** @returns false if a running proxy should have copied the new rules, and has not */
export async function confirmRules(run: RulesRun, say: (line: string) => void): Promise<boolean> {
  const { config, log, signal } = run.context;
  const registry = proxyRegistry(run.etcd, config, log);
  const found = await Promise.all([registry.list(signal), registry.seen(signal)]).catch((error: unknown) => {
    if (!isDenied(error)) throw error;
  });
  if (found === undefined) {
    say(
      "This command's role in etcd may not read the keys of the proxies, so it waits for their next round.",
    );
    await sleep(ROUND, signal);
    return true;
  }
  const [[{ proxies }, seen], late] = [found, await tellProxies(run)];
  const down = seen.flatMap(({ id }) => (proxies.some((one) => one.id === id) ? [] : id));
  if (down.length > 0)
    say(`pgcm proxy is down on ${some(down)}. PgBouncer keeps its rules there until it returns.`);
  for (const one of late) say(`The rules are not in effect on ${one}.`);
  const silent = proxies.flatMap((proxy) => (confirmsRules(proxy) ? [] : proxy.id));
  if (silent.length > 0) say(`It is not confirmed that the PgBouncers of ${some(silent)} check the rules.`);
  if (late.length > 0) say('They stay stored, and each proxy keeps trying. See: pgcm status');
  else if (proxies.length > silent.length)
    say(`The ${silent.length > 0 ? 'other ' : ''}running PgBouncers have the rules.`);
  return late.length === 0;
}
