import { createHash } from 'node:crypto';
import { describePolicy, type BackupPolicy, type Repository } from '../../domain/backup/backup.js';
import { expiryHold } from '../../domain/backup/backup-retention.js';
import { newsOf } from '../../domain/backup/backup-schedule.js';
import { PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { unfinished, proposalIn, type Operation } from '../../domain/operations/operation.js';
import { EMPTY_SPEC, without, type Spec } from '../../domain/operations/spec.js';
import { removeFile } from '../../util/files/folders.js';
import { ask, lineOf, watchJobs } from './ask.js';
import { outstandingJob } from './wait.js';
import { handOver, kitOf, saveFormerKit } from './hand-over.js';
import { handedKit } from './kit.js';
import { listJson, listText } from './list.js';
import { scheduleOf } from './policy.js';
import { passphraseOf, repositoryOf } from './repository.js';
import { plainLocation } from './storage.js';
import type { Command, CommandContext } from '../context.js';
import {
  request,
  requireOperator,
  requireWords,
  unlessRefused,
  withCluster,
  type Opened,
} from '../operations/request.js';
import { backupStoreOf } from '../../daemons/parts.js';

interface Given extends Opened {
  readonly context: CommandContext<'backup'>;
  readonly words: readonly string[];
  readonly spec: Spec;
}

const actions = { setup, now, list, verify, wait, kit, off } as const;

export const run: Command<'backup'> = (context) => unlessRefused(context, backup(context));

async function backup(context: CommandContext<'backup'>): Promise<number> {
  const [name = '', ...words] = context.words ?? [];
  if (!Object.hasOwn(actions, name))
    throw new PgcmError(
      'usage',
      `usage: pgcm backup ${Object.keys(actions).join('|')}. See: pgcm backup --help`,
    );
  requireWords(
    words,
    [0, name === 'setup' ? 1 : 0],
    `pgcm backup ${name}${name === 'setup' ? ' [LOCATION]' : ''}`,
  );
  if (name !== 'list' && name !== 'wait') await requireOperator(context.config);
  return withCluster(context, 'backup', (opened) =>
    actions[name as keyof typeof actions]({
      ...opened,
      context,
      words,
      spec: opened.known.spec ?? EMPTY_SPEC,
    }),
  );
}

/** @throws PgcmError `refused` */
export function policyOf(spec: Spec | undefined): BackupPolicy {
  if (spec?.backup !== undefined) return spec.backup;
  throw new PgcmError(
    'refused',
    'pgcm has no backups of this cluster. To begin, run: pgcm backup setup DIRECTORY',
  );
}

const NEED_LOCATION = [
  'passphrase-file',
  's3-credentials-file',
  'storage-credentials-file',
  'storage-endpoint',
  'storage-ca-file',
  'instance-role',
] as const;

async function setup(given: Given): Promise<number> {
  const { context, etcd, spec, words } = given;
  const { config, signal, stdout } = context;
  const store = backupStoreOf(etcd);
  const location = words[0] === undefined ? policyOf(spec).location : plainLocation(words[0]);
  const schedule = scheduleOf(config, spec.backup, new Date());
  const stored = (id: string): Promise<Repository | undefined> =>
    store.repository(id, signal).catch(() => undefined);
  const inUse = spec.backup && (await stored(spec.backup.repository));
  const before = spec.backup?.location === location ? inUse : undefined;
  const namesAccess = context.flags?.has('encrypt') || NEED_LOCATION.some((name) => Boolean(config[name]));
  if (words[0] === undefined && namesAccess)
    throw new PgcmError(
      'usage',
      `to change how pgcm reaches the repository, name it: pgcm backup setup ${location}`,
    );
  const earlier = {
    same: before,
    attempted: await stored(attemptId(location)),
    wasEncrypted: spec.backup !== undefined && (inUse === undefined || passphraseOf(inUse) !== undefined),
  };
  const repository =
    words[0] === undefined && before !== undefined ? before : await repositoryOf(location, context, earlier);
  const isEncrypted = passphraseOf(repository) !== undefined;
  const isKitUnconfirmed = repository === before ? spec.backup?.isKitUnconfirmed : isEncrypted || undefined;
  const goesOn = spec.backup?.isOn === true && spec.backup.repository === repository.id;
  const onSince = goesOn ? spec.backup.onSince : new Date().toISOString();
  const backup = { ...schedule, location, repository: repository.id, isOn: true, onSince, isKitUnconfirmed };
  const settings = without(spec.settings, ['archive_mode', 'archive_command']);
  const say = (text: string): unknown => (config.json ? context.stderr : stdout).write(text);
  say(
    `Backups ${oneLine(describePolicy(backup))}.\nThe repository is ${isEncrypted ? '' : 'not '}encrypted.\n`,
  );
  // The operation goes on if this command is interrupted, so the kits come first.
  const isReal = !config['dry-run'];
  const keepsPassphrase = before !== undefined && passphraseOf(before) === passphraseOf(repository);
  if (isReal && spec.backup?.isKitUnconfirmed === true && !keepsPassphrase)
    say(await saveFormerKit(store, spec.backup, signal));
  const isKitDue = isReal && (repository !== before || isKitUnconfirmed === true);
  const handed = isKitDue ? await handOver(repository, backup, signal) : undefined;
  if (handed !== undefined) say(handed.notice);
  await store.putRepository(repository, signal);
  if (isEncrypted && repository !== before && earlier.attempted === undefined && isReal)
    await store.putRepository({ ...repository, id: attemptId(location) }, signal);
  const status = await request(context, given, {
    kind: 'backup-setup',
    summary: 'backup setup',
    isForced: config.force,
    // The planner adds the settings that the setup changes.
    restartsFor: [],
    switchoverOptions: {},
    proposal: { ...spec, settings, backup },
  });
  const after = await given.coordination.read(signal);
  const isStored = after.spec?.backup?.repository === repository.id;
  const isPrepared = after.operations?.some((one) => hasPrepared(one, repository)) === true;
  const mayBePrepared = earlier.attempted !== undefined || isPrepared;
  const wanted = [after.spec, ...unfinished(after.operations).map(proposalIn)].flatMap(
    (one) => one?.backup?.repository ?? [],
  );
  await store.keepOnly([...wanted, ...(mayBePrepared && !isStored ? [attemptId(location)] : [])], signal);
  if (isKitDue && repository !== before && !isPrepared && !wanted.includes(repository.id)) {
    await removeFile(handedKit(backup));
    say('The repository was not used, so its kit is deleted.\n');
  }
  const hold = expiryHold(after);
  if (status === 0 && hold !== undefined) say(`Note: ${hold.text}\n`);
  if (isStored && repository !== before && status === 0)
    say('\nThe first backup begins now. To watch it, run: pgcm backup list\n');
  if (isStored && handed !== undefined) say(handed.advice);
  return status;
}

/** A setup can fail after it has prepared the repository. Under this id, the next attempt finds the passphrase of those files. */
const attemptId = (location: string): string =>
  `tried-${createHash('sha256').update(location).digest('hex').slice(0, 8)}`;

const hasPrepared = (one: Operation, { id }: Repository): boolean =>
  !one.isDryRun &&
  proposalIn(one)?.backup?.repository === id &&
  (one.kind !== 'backup-setup' || (one.phase === 'clean' && one.failure === ''));

async function off(given: Given): Promise<number> {
  const { context, spec } = given;
  const proposal = { ...spec, backup: { ...policyOf(spec), isOn: false } };
  const status = await request(context, given, {
    kind: 'configure',
    summary: 'backup off',
    isForced: context.config.force,
    restartsFor: 'none',
    switchoverOptions: {},
    proposal,
  });
  if (status === 0 && !context.config['dry-run'])
    (context.config.json ? context.stderr : context.stdout).write(`
Backups are off, and no more WAL is archived: commits from now on cannot be restored.
The backups in ${oneLine(proposal.backup.location)} stay, do not expire, and can still be restored.
To turn backups on again, run: pgcm backup setup
`);
  return status;
}

async function now(given: Given): Promise<number> {
  const { context, spec } = given;
  if (!policyOf(spec).isOn)
    throw new PgcmError('refused', 'backups are off. To turn them on, run: pgcm backup setup');
  if (context.config['dry-run'])
    return done(given, 'the primary would make a backup. Clients would notice only the load', '');
  const last = (await ask(context, given, { kind: 'backup', isFull: context.config.full }))?.state?.last;
  return done(
    given,
    `the backup ${last?.label ?? ''} took ${Math.ceil((last?.elapsed ?? 0) / 1_000)} s`,
    last?.problem ?? '',
  );
}

async function verify(given: Given): Promise<number> {
  const { context, spec, known } = given;
  policyOf(spec);
  if (newsOf(known).state?.backups[0] === undefined)
    throw new PgcmError('refused', 'there is no backup yet. Run: pgcm backup now');
  if (context.config['dry-run'])
    return done(given, 'a standby would restore the newest backup into a scratch directory and check it', '');
  const last = (await ask(context, given, { kind: 'verify', isFull: false }))?.verified?.last;
  const what = `${last?.member ?? ''} has restored the backup ${last?.label ?? ''}, replayed the WAL and checked the data`;
  return done(given, `${what} in ${Math.ceil((last?.elapsed ?? 0) / 1_000)} s`, last?.problem ?? '');
}

/** Asks for nothing, so it does not repeat what the schedule has begun. */
async function wait(given: Given): Promise<number> {
  const { context, coordination, spec } = given;
  policyOf(spec);
  if (context.config['dry-run'])
    return done(given, 'pgcm would wait for the backup and the verification that are due', '');
  const known = await watchJobs(context, coordination, true, Infinity, (latest) => {
    const kind = outstandingJob(latest, Date.now());
    return kind && [lineOf(latest, kind)];
  });
  const { state, verified } = newsOf(known ?? {});
  const [newest, test] = [state?.backups.at(-1), verified?.last];
  const problem =
    state?.last?.problem || test?.problem || (newest ? '' : 'there is no backup. Run: pgcm backup now');
  const tested = test === undefined ? '' : `, and the backup ${test.label} has passed a verification`;
  return done(given, `the newest backup is ${newest?.label ?? ''}${tested}`, problem);
}

function done({ context: { config, stdout } }: Given, message: string, problem: string): number {
  const outcome = problem === '' ? { result: 'done', message } : { result: 'stopped', message: problem };
  const lead = problem !== '' ? 'Failed' : config['dry-run'] ? 'Dry run' : 'Done';
  stdout.write(config.json ? `${JSON.stringify({ outcome })}\n` : `${lead}: ${oneLine(outcome.message)}\n`);
  return problem === '' ? 0 : 5;
}

function list({ context: { config, stdout }, known, spec }: Given): Promise<number> {
  stdout.write(config.json ? listJson(known) : listText(known, policyOf(spec), Date.now()));
  return Promise.resolve(0);
}

async function kit(given: Given): Promise<number> {
  const { context, etcd, spec } = given;
  const { config, flags, signal, stdout } = context;
  const policy = policyOf(spec);
  // In a configuration file, this option would confirm every future kit.
  if (config.stored && flags?.has('stored') === true) return confirmKit(given, policy);
  const text = await kitOf(await backupStoreOf(etcd).repository(policy.repository, signal), policy, signal);
  // The shell has created the file with the usual permissions, which let everybody read it.
  stdout.makePrivate?.();
  stdout.write(text);
  return 0;
}

async function confirmKit(given: Given, policy: BackupPolicy): Promise<number> {
  const { context, spec } = given;
  if (context.stdout.isEmptyFile?.() === true)
    throw new PgcmError(
      'refused',
      'with --stored, pgcm prints no kit, so your file is empty. Run pgcm backup kit > pgcm-kit.json, and store that file elsewhere. Then run, without ">": pgcm backup kit --stored',
    );
  const status =
    policy.isKitUnconfirmed === true
      ? await request(context, given, {
          kind: 'configure',
          summary: 'backup kit --stored',
          isForced: context.config.force,
          restartsFor: 'none',
          switchoverOptions: {},
          proposal: { ...spec, backup: { ...policy, isKitUnconfirmed: undefined } },
        })
      : done(given, 'the recovery kit needs no further confirmation', '');
  if (status === 0 && !context.config['dry-run']) await removeFile(handedKit(policy));
  return status;
}
