import { UsageError } from '../../config/load.js';
import { describeChanges } from '../../domain/operations/spec-changes.js';
import { mistakesIn } from '../../domain/operations/spec-rules.js';
import { newSecrets } from '../../domain/operations/spec-secrets.js';
import { EMPTY_SPEC, MEMBER_DEFAULTS, type Spec } from '../../domain/operations/spec.js';
import { openedSpec, sealedProposal } from '../../adapters/etcd/stores/operations/spec-seal.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { isDeepStrictEqual } from 'node:util';
import { request, requireMembers, type Context, type Opened } from './request.js';
import { requireYes } from '../confirm.js';
import type { SpecChange } from '../../domain/operations/requests.js';
import { PgcmError } from '../../domain/errors.js';
import { poolsMark } from '../../domain/operations/spec-pools.js';
import type { ObserverConfig } from '../inspect/members.js';
import {
  changesPools,
  poolReportLines,
  untilPoolsApplied,
  whyNotPools,
  type PoolChange,
} from './pool-change.js';
import { modeNotes } from '../pool-mode/modes.js';
import { requireRoom } from '../rules/change.js';
import { poolSources } from './pool-sources.js';

/** As for an operation that has stopped half-way. */
export const NOT_IN_EFFECT = 5;

interface Proposal extends Omit<SpecChange, 'proposal'>, Pick<PoolChange, 'allowsAnyName'> {
  readonly spec: Spec;
  readonly summary: string;
  readonly isForced: boolean;
  /** Whether the user must confirm the changes. */
  readonly asks?: boolean;
}

/** Checks a changed spec, shows the changes, and asks the cluster to store it. @returns the exit status */
export async function propose(
  context: Context & { readonly config: ObserverConfig },
  opened: Opened,
  { spec, asks = false, allowsAnyName, ...wish }: Proposal,
): Promise<number> {
  const { known } = opened;
  const keys = await repositoryKeys();
  const stored = known.spec ?? EMPTY_SPEC;
  const before = openedSpec(stored, keys);
  const members = spec.members.filter(
    ({ name, ...own }) => !isDeepStrictEqual(own, MEMBER_DEFAULTS) && name !== '',
  );
  // Only their own commands change the backups and the kept data.
  const { backup, restored, upgraded, revision } = before;
  const proposal = openedSpec({ ...spec, members, revision, backup, restored, upgraded }, keys);
  // A member that was removed may stay in the spec.
  const isNew = (name: string): boolean => !before.members.some((one) => one.name === name);
  requireMembers(known, members.map(({ name }) => name).filter(isNew));
  const mistakes = mistakesIn(
    proposal,
    known.members.map(({ name }) => name),
  );
  if (mistakes.length > 0) throw new UsageError([...new Set(mistakes)]);
  const sealed = await sealedProposal(opened.etcd, { proposal, stored }, keys, context.signal);
  await requireRoom({ ...opened, context }, sealed);
  const changes = describeChanges(before, proposal);
  const output = context.config.json ? context.stderr : context.stdout;
  output.write(
    changes.length === 0 ? 'This changes nothing.\n' : changes.map((line) => `  ${line}\n`).join(''),
  );
  for (const name of keys.length > 0 ? [] : newSecrets(before, proposal)) {
    context.stderr.write(
      `Warning: ${name} seems to contain a secret. In a cluster that was set up by hand, application hosts can read all values of pgcm config, also in its ` +
        'history. Keep secrets in a file on each member instead, and replace any that you have stored here.\n',
    );
  }
  const { config, signal } = context;
  const sources = poolSources(config, opened);
  const change = { before, after: proposal, restarts: wish.restartsFor !== 'none', allowsAnyName };
  if (changesPools(change))
    for (const line of modeNotes(change, (await sources.proxies.list(signal)).proxies))
      output.write(`${line}\n`);
  const why = wish.isForced ? undefined : await whyNotPools(change, sources, signal);
  if (asks && why === undefined && changes.length > 0 && !config['dry-run']) await requireYes(context);
  // Without a proposal, the members still confirm that the spec is in effect, and so do the proxies.
  const configure = {
    ...wish,
    kind: 'configure',
    proposal:
      changes.length > 0 ? { ...sealed, ...(before.pools && { pools: proposal.pools ?? {} }) } : undefined,
  } as const;
  const status = await request(
    context,
    opened,
    configure,
    undefined,
    why && `${why.text}. Next: ${why.wayOut}`,
  );
  const concernsPools = changesPools(change) || (changes.length === 0 && proposal.pools !== undefined);
  if (status !== 0 || config['dry-run'] || !concernsPools) return status;

  // A member of 0.6.0 that runs the operation keeps the pools as they were.
  if (poolsMark((await opened.coordination.read(signal)).spec?.pools) !== poolsMark(proposal.pools))
    throw new PgcmError(
      'conflict',
      'the cluster has other pool settings than these. Upgrade pgcm on all members, see pgcm config list, and run this again',
    );
  const report = await untilPoolsApplied(proposal, sources.proxies, signal);
  for (const line of poolReportLines(report)) output.write(`${line}\n`);
  return report.failed.length > 0 ? NOT_IN_EFFECT : 0;
}
