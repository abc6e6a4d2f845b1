import type { OptionName } from '../config/options.js';
import type { Topic } from './commands.js';
import { databaseActions } from './database/help.js';

/** The help of one action of a command, such as `pgcm backup list`. */
export interface ActionText {
  readonly argument?: string;
  readonly summary: string;
  readonly about?: string;
  /** What follows the action's name in an example. */
  readonly example?: string;
  /** The options that have an effect on this action, and that its help explains. */
  readonly options: readonly OptionName[];
  /** Those that it only lists. The options that no action names apply to all of them. */
  readonly rare?: readonly OptionName[];
}

const CHANGE = ['dry-run', 'force', 'json'] as const;
const RESTARTING = ['accept-loss', 'terminate-blockers', 'quiet-timeout', 'health-check-timeout'] as const;
const SETTING = { options: ['restart', ...CHANGE], rare: RESTARTING } as const;
const PAUSING = ['pause-timeout', 'health-check-timeout'] as const;

const actionTexts: Readonly<Partial<Record<Topic, Readonly<Record<string, ActionText>>>>> = {
  backup: {
    setup: {
      argument: '[LOCATION]',
      summary: 'turn backups on, or change their schedule',
      about:
        'LOCATION is a shared directory, s3://BUCKET/PATH, gs://BUCKET/PATH or azure://ACCOUNT/CONTAINER/PATH. pgcm tests ' +
        'the repository from every member, and then starts the schedule. Without LOCATION, the repository stays the same.',
      example: 's3://backups/shop --s3-region eu-west-1',
      options: ['encrypt', 'storage-endpoint', 's3-region', 'backup-time', 'keep-backups', ...CHANGE],
      rare: [
        'backup-every',
        'full-every',
        'verify-every',
        'verify-folder',
        'pgbackrest-option',
        'passphrase-file',
        'storage-credentials-file',
        'storage-ca-file',
        'instance-role',
        's3-profile',
        's3-endpoint',
        's3-credentials-file',
        's3-ca-file',
      ],
    },
    now: { summary: 'make a backup, and wait for it', options: ['full', 'dry-run', 'json'] },
    list: { summary: 'show the backups, what can be restored, and what failed', options: ['json'] },
    verify: { summary: 'restore into a scratch directory, and check the data', options: ['dry-run', 'json'] },
    wait: { summary: 'wait for the backup and the verification that are due', options: ['dry-run', 'json'] },
    kit: {
      summary: 'print all that you need if every host is lost',
      about:
        'The kit contains secrets. Run the command as root, and keep the kit in a safe place outside these hosts.',
      example: '> pgcm-kit.json',
      options: ['stored'],
    },
    off: {
      summary: 'stop making backups and archiving WAL',
      about: 'Later commits cannot be restored. The existing backups stay, and do not expire.',
      options: CHANGE,
    },
  },
  config: {
    list: { summary: 'show the settings and rules that were set with pgcm', options: ['json'] },
    set: {
      argument: 'NAME=VALUE...',
      summary: 'change settings, or add a rule to pg_hba.conf',
      about:
        "NAME is a setting of PostgreSQL, sync-mode, sync-standbys or silence-timeout. hba='RULE' adds a rule. " +
        'PostgreSQL validates the change on every member, and the standbys try it before the primary.',
      example: 'max_connections=600 --restart',
      options: ['member', ...SETTING.options],
      rare: RESTARTING,
    },
    unset: {
      argument: 'NAME...',
      summary: 'remove settings, or a rule',
      about: "hba='RULE' removes that rule from pg_hba.conf.",
      example: 'work_mem',
      options: ['member', ...SETTING.options],
      rare: RESTARTING,
    },
    edit: {
      argument: '[FILE]',
      summary: 'change all settings and rules in an editor, or from FILE',
      ...SETTING,
    },
    tune: {
      summary: 'propose settings that suit the hosts, and ask before applying them',
      options: ['yes', ...SETTING.options],
      rare: RESTARTING,
    },
    history: { summary: 'list the revisions of the settings', options: ['json'] },
    rollback: { argument: '[REVISION]', summary: 'return to an earlier revision', ...SETTING },
  },
  database: databaseActions,
  import: {
    check: {
      argument: 'URI [DATABASE...]',
      summary: 'name every obstacle to an import',
      example: "'postgres://mover@old?sslrootcert=ca' --passwords-file pw",
      options: ['passwords-file', 'sql', 'accept-functions', 'json'],
    },
    copy: {
      argument: 'URI [DATABASE...]',
      summary: 'bring roles, schemas and rows, and send clients on to the source',
      about: 'Repeat it after a migration. To import a database under another name, write NAME=NEW_NAME.',
      example: "'postgres://mover@old?sslrootcert=ca' --passwords-file pw",
      options: ['passwords-file', 'accept-functions', ...CHANGE],
      rare: ['max-pause', ...PAUSING],
    },
    switch: {
      summary: 'move the clients to the cluster, in a pause',
      options: [
        'max-pause',
        'one-way',
        'accept-new-types',
        'accept-differences',
        'accept-functions',
        ...CHANGE,
      ],
      rare: PAUSING,
    },
    back: {
      summary: 'return the clients to the source, in a pause',
      options: ['max-pause', 'accept-new-types', 'accept-differences', 'accept-functions', ...CHANGE],
      rare: PAUSING,
    },
    finish: { summary: 'end the import, and clean up. There is no way back afterwards', options: CHANGE },
    detach: { summary: 'after a cancelled import, stop sending clients to the source', options: CHANGE },
  },
  member: {
    list: { summary: 'show the priority, zone, readers and maintenance of each member', options: ['json'] },
    set: {
      argument: 'MEMBER NAME=VALUE...',
      summary: 'change them for one member',
      about:
        'The values are priority=0..100, zone=NAME, readers=on|off and sort-order=any|same. `pgcm member --help` explains them.',
      example: 'pg03 priority=0 zone=east',
      options: CHANGE,
    },
  },
  notify: {
    show: { summary: 'show whether notifications are on, and whether they arrive', options: [] },
    setup: {
      argument: 'URL [HEARTBEAT_URL]',
      summary: 'send a test message, and store the URL if it arrives',
      about:
        "pgcm calls HEARTBEAT_URL about once a minute while all is well. To keep a URL out of the shell's history, give " +
        'the absolute path of a file that has it.',
      example: 'https://chat.example.com/hooks/SECRET',
      options: [],
    },
    test: { summary: 'send a test message', options: [] },
    off: { summary: 'turn notifications off', options: [] },
  },
  certificates: {
    list: { summary: 'show when the certificates of each host expire', options: [] },
    clients: {
      summary: "make this host's endpoints show your company's certificate",
      about: 'Without flags, it loads renewed files now. Needs root.',
      options: ['client-tls-cert', 'client-tls-key', 'remove', 'dry-run'],
    },
    names: {
      argument: 'NAME...',
      summary: "add DNS names or addresses to the database hosts' certificates",
      about: 'The list replaces the previous one. Run it as root on a database host.',
      example: 'db.example.com',
      options: ['remove', 'dry-run'],
    },
    'replace-ca': {
      summary: 'replace the certificate authority while clients work',
      about:
        'It waits for a host that is off, and goes on if you interrupt the command. Run it as root on a database host.',
      options: ['ca-cert', 'ca-key', 'force', 'dry-run'],
    },
  },
};

/** Empty for a command without actions. */
export function actionsOf(topic: Topic): ReadonlyMap<string, ActionText> {
  return new Map(Object.entries(actionTexts[topic] ?? {}));
}
