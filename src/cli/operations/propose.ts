import { UsageError } from '../../config/load.js';
import { describeChanges } from '../../domain/operations/spec-changes.js';
import { mistakesIn } from '../../domain/operations/spec-rules.js';
import { newSecrets } from '../../domain/operations/spec-secrets.js';
import { EMPTY_SPEC, MEMBER_DEFAULTS, type Spec } from '../../domain/operations/spec.js';
import { clusterSpec, MAX_SPEC_BYTES } from '../../adapters/etcd/stores/operations/operation-records.js';
import { openedSpec, sealedProposal } from '../../adapters/etcd/stores/operations/spec-seal.js';
import { repositoryKeys } from '../../setup/certificates/repository-keys.js';
import { isDeepStrictEqual } from 'node:util';
import { request, requireMembers, type Context, type Opened } from './request.js';
import { requireYes } from '../confirm.js';
import type { SpecChange } from '../../domain/operations/requests.js';

interface Proposal extends Omit<SpecChange, 'proposal'> {
  readonly spec: Spec;
  readonly summary: string;
  readonly isForced: boolean;
  /** Whether the user must confirm the changes. */
  readonly asks?: boolean;
}

/** Checks a changed spec, shows the changes, and asks the cluster to store it. @returns the exit status */
export async function propose(
  context: Context,
  opened: Opened,
  { spec, asks = false, ...wish }: Proposal,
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
  // The stored spec also holds the last working settings.
  if (Buffer.byteLength(clusterSpec.serialise({ ...sealed, working: undefined })) > MAX_SPEC_BYTES / 2.5) {
    throw new UsageError([`the settings and rules must fit into ${MAX_SPEC_BYTES / 2_500} kB`]);
  }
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
  if (asks && changes.length > 0 && !context.config['dry-run']) await requireYes(context);
  // Without a proposal, the members still confirm that the spec is in effect.
  return request(context, opened, {
    ...wish,
    kind: 'configure',
    proposal: changes.length > 0 ? sealed : undefined,
  });
}
