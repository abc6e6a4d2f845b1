import { z } from 'zod';
import { jobKinds, KEY_FILE, requestKinds } from '../../../../domain/backup/backup.js';
import type {
  BackupRequest,
  BackupState,
  Repository,
  VerifyState,
} from '../../../../domain/backup/backup.js';
import { TOOL_VALUE } from '../../../../domain/backup/backup-options.js';
import {
  choice,
  count,
  date,
  duration,
  flag,
  id,
  list,
  object,
  openChoice,
  sparse,
  text,
} from '../json-record.js';
import { StoredRecord } from '../stored-record.js';
import { FORMAT, KEY_FILE_FORMAT, NEWEST_FORMAT } from '../../../../domain/formats.js';
import { privateText } from './private-text.js';

const LINE = /^[^\0\n\r]{0,1000}$/;

const line = (description: string): z.ZodString => z.string().regex(LINE).meta({ description });

/** A longer list loses entries from its middle. */
export const MOST_BACKUPS = 100;

export const backupPolicy = sparse(
  {
    repository: id('The id of the repository.'),
    location: line('The directory, or a URL such as s3://BUCKET/PATH.'),
    is_on: flag('False after `pgcm backup off`.'),
    every_ms: duration('The time between two backups.').min(1_000),
    offset_ms: duration('The time of a backup after midnight, UTC.'),
    full_every_ms: duration('The time between two full backups.'),
    verify_every_ms: duration('The time between two verifications. 0 means never.'),
    keep: z
      .string()
      .regex(/^[1-9]\d{0,4}d?$/)
      .meta({ description: 'A number of full backups, or of days, such as 14d.' }),
    scratch: line('The directory for verifications. Empty means beside the data directory.'),
    full_after: date(
      'A full backup is due until one has begun after this time. Omitted until the cluster is restored.',
    ).optional(),
    on_since: date('When backups were last turned on. Omitted by older releases.').optional(),
    is_keep_unconfirmed: flag(
      'True while `keep` comes from a recovery kit. Nothing expires then. Otherwise omitted.',
    ).optional(),
    is_kit_unconfirmed: flag(
      'True for an encrypted repository, until `pgcm backup kit --stored`. Otherwise omitted.',
    ).optional(),
    tool_options: z
      .record(z.string().regex(/^[a-z0-9-]+$/), z.string().regex(TOOL_VALUE))
      .optional()
      .meta({ description: 'Further options for pgBackRest. Omitted if there are none.' }),
  },
  'fullAfter',
);

export const timeRanges = list(
  object({ from: date('The earliest time.'), to: date('The latest time.') }),
  MOST_BACKUPS,
  'The times that can be restored. The oldest range comes first.',
);

export const restored = object({
  id: id('The id of the operation.'),
  at: date('When the data was replaced.'),
  keeper: text(63, 'The primary before the restore, which keeps its data.'),
  before: count('The highest timeline before the restore.'),
});

export const job = sparse({
  kind: openChoice(jobKinds, 'What the member is doing.'),
  step: text(64, 'The current step.'),
  percent: count('The progress of this step.'),
  detail: text(
    100,
    'How much of this step is done, its rate and the time left, or how long it has run. Omitted by earlier builds.',
  ).optional(),
  request: text(
    64,
    'The id of the request that a backup or verification answers. Empty if it was due. Omitted by earlier builds.',
  ).optional(),
});

export const repositoryOptions = z
  .record(z.string().regex(/^[a-z0-9-]+$/), z.string())
  .refine((options) =>
    Object.entries(options).every(([name, value]) => name === KEY_FILE || LINE.test(value)),
  );

export interface StoredRepository extends Repository {
  /** If this is set, `options` is empty. */
  readonly sealed?: { readonly key: string; readonly options: string } | undefined;
  readonly sealsKeyFile?: boolean | undefined;
}

/** An earlier release would take an encrypted record for one without options, and knows no key file. The format keeps it away. */
class RepositoryRecord extends StoredRecord<StoredRepository> {
  protected override versionOf({
    options,
    sealed,
    sealsKeyFile,
  }: StoredRepository): Readonly<Record<string, unknown>> {
    if (sealsKeyFile === true || KEY_FILE in options) return { format: KEY_FILE_FORMAT };
    return { format: sealed === undefined ? FORMAT : NEWEST_FORMAT };
  }
}

export const repositoryRecord = new RepositoryRecord(
  'repository',
  200_000,
  sparse({
    id: id('The id of the repository.'),
    options: repositoryOptions.meta({
      description:
        "pgBackRest's options, without `repo1-`. They include secrets. Empty if they are encrypted. `gcs-key-text` is the text of a key file. With it, the record has format 3.",
    }),
    sealed: object({
      key: id('The id of the key.'),
      options: z.string().meta({
        description: 'The options as JSON, encrypted with AES-256-GCM: nonce, tag and text, in Base64.',
      }),
    })
      .optional()
      .meta({ description: 'Omitted until all members have a key. With it, the record has format 2.' }),
    seals_key_file: flag('True if the encrypted options have a key file. Otherwise omitted.').optional(),
    authority: z
      .string()
      .max(90_000)
      .meta({ description: "The certificate of the storage's CA. Empty for the system's CAs." }),
  }),
);

const attempt = object({
  request: text(128, 'The id of the last request that was answered, if any.'),
  member: text(63, 'Where it ran.'),
  at: date('When it ended.'),
  elapsed_ms: duration('How long it took.'),
  label: text(64, "pgBackRest's label of the backup. Empty after a failure."),
  problem: privateText(1_000, 'Why it failed. Otherwise empty.'),
});

export const backupState = new StoredRecord<BackupState>(
  'state of the backups',
  50_000,
  sparse(
    {
      repository: id('The id of the repository.'),
      backups: list(
        sparse({
          label: text(64, "pgBackRest's label."),
          is_full: flag('False for a differential backup.'),
          started_at: date('When it began.'),
          ended_at: date('When it ended.'),
          size_bytes: count('The size of the database.'),
          stored_size_bytes: count('What this backup adds to the repository.'),
          has_bad_pages: flag('Omitted unless it has a page with a wrong checksum.').optional(),
        }),
        MOST_BACKUPS,
        'The oldest comes first.',
      ),
      archived_at: date('When the primary last archived WAL. Omitted if not known.').optional(),
      problem: privateText(
        1_000,
        'Why the repository cannot be used, or will soon be full. Otherwise empty.',
      ),
      last: attempt.optional().meta({ description: 'The last attempt at a backup. Omitted at first.' }),
      flushed: text(128, 'The id of the last request of the kind `archive` that was carried out.'),
      unflushed: count(
        'The bytes of WAL that it has left unarchived, because the archiver had stalled. Otherwise omitted.',
      ).optional(),
      flushing: text(200, 'How far an open request of that kind is. Otherwise omitted.').optional(),
      ranges: timeRanges.optional().meta({
        description:
          'The times that can be restored, the oldest first. Omitted until the archive has been read.',
      }),
      gap: text(
        64,
        'The first file that the archive lacks after the newest backup. Omitted if none.',
      ).optional(),
      regular: text(
        64,
        'The last backup that was not made only because of a gap. Omitted at first.',
      ).optional(),
      served: object({
        full_after: date(
          'The time after which the spec wanted a full backup. Omitted if it had none.',
        ).optional(),
        on_since: date('When backups were last turned on. Omitted if the spec did not say.').optional(),
      })
        .optional()
        .meta({ description: 'What the spec asked for when the last good backup began. Omitted at first.' }),
      first_backup_at: date(
        'The end of the first backup, even if it has expired. Omitted at first.',
      ).optional(),
      written_at: date("The time on the primary's clock. Omitted by older releases.").optional(),
      spared: text(
        64,
        'The last backup that has passed a verification. It does not expire. Omitted unless the last verification failed.',
      ).optional(),
      held_since: date(
        'Since when a restore, an upgrade or an unconfirmed retention has kept backups from expiring. Otherwise omitted.',
      ).optional(),
    },
    'archivedAt',
    'last',
  ),
);

export const verifyState = new StoredRecord<VerifyState>(
  'state of the verifications',
  10_000,
  sparse(
    {
      repository: id('The id of the repository.'),
      last: attempt.meta({ description: 'The last verification.' }),
      last_good: attempt.optional().meta({ description: 'The last one that passed. Omitted if none has.' }),
      tried: text(
        64,
        'The backup that the last one was meant to restore. Omitted by older releases.',
      ).optional(),
    },
    'lastGood',
  ),
);

export const backupRequest = new StoredRecord<BackupRequest>(
  'request for a backup',
  1_000,
  object({
    kind: choice(requestKinds, 'With `archive`, the primary archives all of its WAL at once.'),
    id: id('The id of the request.'),
    by: text(200, 'Who asked for it, as USER@HOST.'),
    is_full: flag('Whether the backup must be a full one.'),
  }),
);
