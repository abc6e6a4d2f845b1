import { boolean, duration, list, size, text } from '../kinds.js';
import { moving } from './commands.js';
import { byCommand, option, toggle, optionalPath, optionalText } from './declare.js';

/** The options that say how to reach a repository. */
export const storageFlags = [
  'storage-endpoint',
  'storage-credentials-file',
  'storage-ca-file',
  'instance-role',
  's3-endpoint',
  's3-credentials-file',
  's3-ca-file',
  's3-region',
  's3-profile',
] as const;

export type StorageFlag = (typeof storageFlags)[number];

const withStorage = ['backup', 'init', 'create', 'follow', 'restore'] as const;

/** Operations: restarts, backups, restores and upgrades. */
export const operationOptions = {
  at: optionalText('TIME', {
    commands: ['failover', 'restart', 'upgrade'],
    explain:
      'Only in a native cluster: runs the command later, even if the terminal is closed. Examples: 03:00, ' +
      '"2030-01-31 03:00", +30m. A time without a zone is the local time of this host.',
  }),
  pending: toggle({
    commands: ['restart'],
    explain:
      'Restarts only what needs it for a changed setting or an updated package: PostgreSQL, and then etcd, PgBouncer ' +
      'and pgcm on all hosts. The clients of a restarted PgBouncer must reconnect once.',
  }),
  restart: toggle({
    commands: ['config'],
    explain: 'Restarts the members that need it for a setting of this command, as pgcm restart does.',
  }),
  member: optionalText('MEMBER', {
    commands: ['config'],
    explain: 'Sets or unsets a value for this member only. Such a value overrides the one for all members.',
  }),
  'backup-every': optionalText('SPAN', {
    commands: ['backup'],
    explain: 'The time between two backups, such as 6h or 1d.',
    atFirst: '1d',
  }),
  'backup-time': optionalText('TIME', {
    commands: ['backup'],
    explain: "The time of day of a backup. Without a zone, it is this host's time.",
    atFirst: '02:00',
  }),
  'full-every': optionalText('SPAN', {
    commands: ['backup'],
    explain: 'The time between two full backups. Those in between are differential.',
    atFirst: '7d',
  }),
  'keep-backups': optionalText('DAYS', {
    commands: ['backup'],
    explain: 'How far back you can restore: days, such as 30d, or a number of full backups.',
    atFirst: '14d',
  }),
  'verify-every': optionalText('SPAN', {
    commands: ['backup'],
    explain: 'The time between two tests of a restore. 0 means never.',
    atFirst: '7d',
  }),
  'verify-folder': optionalPath({
    commands: ['backup'],
    explain: 'Where a test of a restore puts the data.',
    atFirst: 'beside the data directory',
  }),
  'pgbackrest-option': option({
    kind: list(text({ empty: 'refused' }, 'OPTION'), { empty: 'allowed' }),
    default: [],
    commands: ['backup'],
    explain: 'Sets an option of pgBackRest on all members, such as process-max=8. NAME= removes it.',
  }),
  encrypt: option({
    kind: boolean(),
    default: true,
    commands: ['backup'],
    explain:
      'Encrypts a new repository, with a passphrase that pgcm chooses and puts into the recovery kit. With --encrypt=false, whoever can read the repository can read all data.',
  }),
  stored: toggle({
    commands: ['backup'],
    explain:
      "Confirms that the recovery kit is stored outside the cluster's hosts, and deletes the setup's copy.",
  }),
  'passphrase-file': optionalPath({
    commands: ['backup'],
    explain: 'Encrypts the repository with the passphrase in this file.',
  }),
  'storage-endpoint': optionalText('HOST:PORT', {
    commands: withStorage,
    explain: 'The address of the object storage. Without it, pgcm uses that of Amazon, Azure or Google.',
  }),
  'storage-credentials-file': optionalPath({
    commands: withStorage,
    explain:
      'A file with the keys for S3, the access key or connection string for Azure, or the JSON key for Google. Without it, pgcm reads the usual variables of that cloud.',
  }),
  'storage-ca-file': optionalPath({
    commands: withStorage,
    explain: 'The certificate of the CA, if the storage has a private one.',
  }),
  'instance-role': toggle({
    commands: withStorage,
    explain:
      "Uses each host's own identity in its cloud instead of keys. Untested. It needs a pgBackRest before 2.60, and in Azure at least 2.58.",
  }),
  's3-region': option({
    kind: text({ empty: 'refused' }, 'REGION'),
    default: 'us-east-1',
    commands: withStorage,
    explain: 'The region of the bucket.',
  }),
  's3-profile': optionalText('PROFILE', {
    commands: withStorage,
    explain:
      'The profile to read from storage-credentials-file. Without it, pgcm takes the only one, or `default`.',
  }),
  's3-endpoint': optionalText('HOST:PORT', {
    commands: withStorage,
    explain: 'The earlier name of storage-endpoint.',
  }),
  's3-credentials-file': optionalPath({
    commands: withStorage,
    explain: 'The earlier name of storage-credentials-file.',
  }),
  's3-ca-file': optionalPath({
    commands: withStorage,
    explain: 'The earlier name of storage-ca-file.',
  }),
  full: toggle({
    commands: ['backup'],
    explain: 'Lets pgcm backup now make a full backup.',
  }),
  into: optionalPath({
    commands: ['restore'],
    explain:
      'Starts a separate server in this new or empty directory, and leaves the cluster alone. Without --to, it starts the server of an earlier restore again.',
  }),
  'max-pause': option({
    kind: duration(),
    default: 25_000,
    commands: ['upgrade', 'import'],
    explain:
      'The longest time for which clients may wait. The command refuses if the pause would be longer, and undoes its work if the pause ' +
      'is about to be. Keep the value below the timeouts of your clients.',
  }),
  finish: toggle({
    commands: ['upgrade'],
    explain: 'Upgrades the reserve, and deletes the old data. Afterwards, --back is not possible.',
  }),
  back: toggle({
    commands: ['upgrade'],
    explain: 'Returns to the old version on the reserve. All commits since the upgrade are lost.',
  }),
  'passwords-file': optionalPath({
    commands: ['import', 'database'],
    ...byCommand({
      import:
        "A file with lines of the form ROLE:PASSWORD, for the role in the source's URI and for those of the applications.",
      database:
        'Appends each new password to this private file as ROLE:PASSWORD, and does not print it. The last line of a role counts.',
    }),
  }),
  'one-way': toggle({
    commands: ['import'],
    explain:
      'Switches without replicating to the source, so pgcm import back is not possible. It counts only as a flag.',
  }),
  sql: toggle({
    commands: ['import'],
    explain:
      'Makes a check print its remedies as one script for psql. All else goes to stderr. It counts only as a flag.',
  }),
  'accept-differences': toggle({
    commands: ['import'],
    explain:
      'Switches although the two sides differ in privileges or objects that the command has named. It counts only as a flag.',
  }),
  'accept-functions': toggle({
    commands: ['import', 'restore'],
    explain: 'Goes on although functions of ordinary roles can run as a superuser. It counts only as a flag.',
  }),
  'accept-new-types': toggle({
    commands: ['import'],
    explain:
      'Switches although types such as enums get other OIDs. Restart the applications afterwards. It counts only as a flag.',
  }),
  'for-upgrade': optionalText('ID', {
    commands: ['failover'],
    explain: 'Only for pgcm supervise: pauses the clients for this operation, instead of moving the primary.',
  }),
  undo: toggle({
    commands: ['restore'],
    explain: 'Returns to the data that the cluster had before the last restore.',
  }),
  discard: toggle({
    commands: ['restore'],
    explain: 'Deletes the data that was kept at each restore.',
  }),
  yes: toggle({
    commands: ['config', 'restore', 'upgrade', 'rejoin', 'update-setup'],
    explain: 'Does not ask for confirmation. It counts only as a flag.',
  }),
  'from-backup': optionalPath({
    commands: ['init', 'create', 'follow', 'restore'],
    explain: 'A file with the output of pgcm backup kit. The data comes from the repository that it names.',
  }),
  clone: toggle({
    commands: ['init', 'create', 'follow'],
    explain:
      'With from-backup: makes an independent cluster, which only reads the repository, and runs no jobs of its source.',
  }),
  delay: option({
    kind: duration('allowed'),
    default: 0,
    commands: ['init', 'follow'],
    explain:
      'With follow: how long the follower stays behind. Clients wait longer for its promotion. It counts only as a flag. Without it, a follower keeps its delay.',
  }),
  repository: optionalText('LOCATION', {
    commands: ['init', 'create', 'follow', 'restore'],
    explain:
      'With from-backup: uses the copy of the repository at this location, and never the original. Give its keys as for pgcm backup setup.',
  }),
  'use-backup': toggle({
    commands: ['rebuild'],
    explain: 'Takes the data from the newest backup, so that the primary has no extra load.',
  }),
  'discard-data': toggle({
    commands: ['rebuild', 'init', 'follow'],
    explain:
      "Gives up the member's old data first, so that the disk needs no disk space for two copies. That includes commits " +
      'which only this member has. With use-backup, only the ' +
      'files that differ are restored. With follow, a follower begins again from a backup. With clone, an existing clone gets new data, ' +
      'and needs disk space for both copies. It counts only as a flag.',
  }),
  'terminate-blockers': option({
    kind: duration('allowed'),
    default: 0,
    commands: moving,
    explain:
      'Terminates every transaction on the primary that has been open for longer than this time. Such ' +
      'transactions delay a switchover, because PgBouncer can pause only after they have ended. pgcm logs ' +
      'each terminated transaction, and the affected client gets an error. With 0, pgcm terminates no ' +
      'transaction.',
  }),
  'max-lag': option({
    kind: size(),
    default: 16 * 1_024 ** 2,
    commands: ['failover'],
    explain:
      'The maximum flush lag of the standby that is to be promoted. With a larger lag, pgcm refuses the ' +
      'switchover, because clients would have to wait for the standby to catch up.',
  }),
} as const;
