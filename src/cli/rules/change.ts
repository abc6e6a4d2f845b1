import { UsageError } from '../../config/load.js';
import { proxyRegistry } from '../../daemons/parts.js';
import { PgcmError } from '../../domain/errors.js';
import type { Spec } from '../../domain/operations/spec.js';
import { some } from '../../domain/problems/findings/phrases.js';
import { clusterSpec } from '../../adapters/etcd/stores/operations/operation-records.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { sleep } from '../../util/time/deadline.js';
import type { Context, Opened } from '../operations/request.js';
import { hiddenRules } from './arrange.js';
import { ROUND, tellProxies } from './confirm.js';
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
export async function requireRoom({ etcd, context }: RulesRun, sealed: Spec): Promise<void> {
  const bytes = bytesOf(sealed);
  if (bytes <= MOST_BYTES.forEarlierRelease) return;
  if (bytesOf({ ...sealed, hba: [] }) > MOST_BYTES.settings)
    throw new UsageError([`the settings must fit into ${MOST_BYTES.settings / 1_000} kB`]);
  if (bytes > MOST_BYTES.all)
    throw new UsageError([`the settings and rules must fit into ${MOST_BYTES.all / 1_000} kB`]);
  const { proxies } = await proxyRegistry(etcd, context.config, context.log).list(context.signal);
  const old = proxies.flatMap(({ id, clientCopy }) => (clientCopy === undefined ? id : []));
  if (old.length > 0)
    throw new UsageError([
      `the settings and rules must fit into ${MOST_BYTES.forEarlierRelease / 1_000} kB until you upgrade pgcm on ${some(old)}`,
    ]);
}

/** @returns whether the PgBouncers of all running proxies check the new rules */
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
  if (late.length > 0) say('They stay stored, and each proxy keeps trying. See: pgcm status');
  else if (proxies.some(({ clientCopy }) => clientCopy?.mode !== 'none'))
    say('The running PgBouncers have the rules.');
  return late.length === 0;
}
