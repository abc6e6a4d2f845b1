import { clusterConfigHelp } from '../managers/registry.js';
import type { OptionName } from '../config/options.js';
import type { CommandName } from '../config/options/commands.js';
import { daemon, interrupted, usual, type CommandText } from './command-text.js';
import { recoveryTexts } from './recovery/help.js';
import { databaseTexts } from './database/help.js';
import { inspectTexts } from './inspect/help.js';
import { operationStatuses, operationTexts } from './operations/help.js';

export type Topic = CommandName | 'explain' | 'show-config' | 'version';

/** The help texts of all commands. */
export const commandTexts: Readonly<Record<Topic, CommandText>> = {
  init: {
    summary: 'create a cluster, with this host as its first member',
    about: [
      'Installs PostgreSQL with everything around it: etcd, PgBouncer, certificates, passwords, and services that start at ' +
        'boot. The command chooses all settings itself. At the end, it prints the `pgcm join` command for the next host. Needs root.',
      'If the command is interrupted, run it again: it resumes where it stopped. On a host that is fully set up, it changes nothing.',
      'With --existing, it first lists every change. Add --dry-run to see only that list.',
      'With --from-backup KIT, it replaces a lost cluster. Add --clone for a staging clone, or --follow for a warm standby.',
      'On a host of a clone, --clone --discard-data replaces its data with newer data from the backups.',
    ],
  },
  join: {
    summary: 'add this host to a cluster',
    about: [
      'HOST is a database host that is already in the cluster. Run `pgcm token` on HOST to get the full `pgcm join` ' +
        'command. The new host becomes a standby. It takes its data from the newest backup. If there is none, or if that ' +
        'fails, it takes a base backup of the primary. Clients do not notice this. Needs root.',
      'With --app, this host gets only PgBouncer, which always connects to the primary.',
    ],
  },
  token: {
    summary: 'allow more hosts to join the cluster',
    about: [
      'Prints the `pgcm join` command for a new host, with a token that is valid for an hour. Whoever has the token can join ' +
        'the cluster, and read and change all its data. So keep the token secret. Run this command on a database host, as root.',
    ],
  },
  'move-in': {
    summary: 'turn a running Patroni cluster into a native one',
    about: [
      'Run this command as root on each standby, then on the primary, and then on each standby again, with the HOST and ' +
        'the token that the primary prints. No member needs a base backup, and the primary is not restarted. Each run says what comes next.',
      "The first run on a host needs the etcd options of pgcm's proxies. With --dry-run, it lists every change, and all " +
        'that has no equivalent. If the command is interrupted, run it again, or run `pgcm move-back`. See docs/move-in.md.',
    ],
  },
  'move-back': {
    summary: 'give the cluster back to Patroni',
    about: [
      'Undoes `pgcm move-in`, also an unfinished one. Run this command as root on each standby, then on the primary, and ' +
        'then on each standby again. PostgreSQL keeps running. If the command is interrupted, run it again.',
    ],
  },
  listen: {
    summary: 'show or change the addresses on which this host serves clients',
    about: [
      "Give IP addresses, such as that of a container bridge, or '*' for all, or localhost for no others. The list replaces " +
        'the previous one, and applies to all three endpoints and their health checks. An address need not exist yet.',
      'Needs root. A change restarts the PgBouncers of this host, so their clients must reconnect once. You can repeat the command.',
    ],
  },
  roles: {
    summary: 'show or change the roles that a host serves',
    about: [
      'With only HOST, shows each role that its PgBouncers leave out, and why. With roles, replaces its list. ' +
        "'*' stands for all ordinary roles. A privileged role, such as one with CREATEROLE, must be named.",
      'Run this command on a database host, as root. HOST has the new list within about 5 s.',
    ],
  },
  vip: {
    summary: 'show, set or remove the virtual address of the cluster',
    about: [
      'A virtual address serves clients that have no PgBouncer of their own. One database host has it at a time. It moves only ' +
        'if that host or its PgBouncer fails, and not in a switchover. Without an argument, the command shows which host has it.',
      '`pgcm vip ADDRESS` adds or changes the address, and `pgcm vip --remove` removes it. Run these as root on one database ' +
        'host. The other hosts follow within 5 minutes. Every database host needs the package keepalived.',
    ],
    statuses: [
      usual[0],
      ['1', 'the change was refused or failed. Without a change: something is wrong with the address'],
      usual[2],
      interrupted,
    ],
  },
  leave: {
    summary: 'remove this host from the cluster',
    about: [
      'Stops PostgreSQL, PgBouncer and etcd on this host, and removes the host from the cluster. The database stays on the ' +
        'disk. The primary can leave only as the last database host. It then gives the database back to the service of its package. Needs root.',
      'After an application host has left, revoke its certificate: run `pgcm remove NODE` on a database host.',
    ],
  },
  remove: {
    summary: 'remove a lost host, or an application host that has left',
    about: [
      'Removes a host that will not come back. Run this command on another database host, as root. To remove a working database host ' +
        'or witness, run `pgcm leave` on it instead.',
      'For a working application host, run `pgcm leave` on it, and then this command. Only then does it lose its permissions ' +
        'in etcd. But if pgcm did not set up your etcd, you must revoke these permissions yourself. ' +
        'Its role in PostgreSQL ends at once. The passwords of its applications stay valid: see "What pgcm remove revokes" in docs/security.md.',
    ],
  },
  renew: {
    summary: 'renew the certificate of this host if necessary',
    about: [
      'systemd runs this command every 5 minutes. The command also updates the list of etcd endpoints in the pgcm configuration file, and applies a change of the virtual address.',
      'To replace the certificate now, for example after the host has got another address, run `pgcm renew --force` as root.',
    ],
  },
  certificates: {
    summary: 'list certificates, add names, use your own, or replace the CA',
    about: ['Without an action, the command lists the certificates.'],
    statuses: [...usual, interrupted],
  },
  upkeep: {
    summary: 'report old code and certificates, and restart services',
    about: [
      'systemd runs this command every 5 minutes, and after each update of a library. While the host runs old code, the ' +
        'command waits for `pgcm restart --pending`. It also takes the host through a replacement of the CA.',
    ],
  },
  'hand-over-port': {
    summary: 'let a new PgBouncer start beside the old one',
    about: [
      "systemd runs this command when it restarts a PgBouncer. FILE is that PgBouncer's configuration. The old process " +
        'ends when its transactions have ended, or after a minute.',
    ],
  },
  'update-setup': {
    summary: 'give this host the defaults of a new release',
    about: [
      'Run this command on each host after an upgrade of pgcm. It starts the endpoints that are configured, and ' +
        "updates the settings in PgBouncer's template that still have the default of an earlier release. Your own " +
        'changes stay. The command lists what it changes and what it keeps, and leaves a copy beside each file. Needs root.',
      "It also makes PgBouncer check the cluster's access rules, and demands TLS from clients that are not local. For " +
        'that, begin on the primary. If a connected client could not log in again, the command lists it, and asks first.',
      'Clients notice nothing, and you can repeat the command. It is only for hosts that `pgcm init` or `pgcm join` has set up.',
    ],
  },
  'join-service': {
    summary: 'answer new hosts that want to join',
    about: ['systemd starts this command on a database host when a new host connects to port 8631.'],
  },
  'hand-over': {
    summary: 'move the primary away when its host shuts down',
    about: [
      'systemd runs this command at a shutdown, before anything of pgcm has stopped. Before a reboot, it first waits ' +
        'until no other host of the cluster reboots. An application host only tells the cluster that it shuts down.',
    ],
  },
  'stop-postgres': {
    summary: 'stop PostgreSQL cleanly when the host shuts down',
    about: [
      'systemd runs this command as the user postgres at a shutdown, after `pgcm supervise` has stopped. If supervise ' +
        'still runs, it takes the stop for a failure of PostgreSQL.',
    ],
  },
  follow: {
    summary: 'replay the archive of another cluster',
    about: [
      '`pgcm init --from-backup KIT --follow` and its service run this command as the owner of the data. Do not run it yourself.',
    ],
  },
  supervise: {
    summary: "run or watch PostgreSQL, and publish the primary's address",
    about: [
      'Gets the address of the primary from the cluster manager and publishes it in etcd. Run supervise on each Postgres node. With ' +
        'Patroni, you can run it on other hosts instead. If supervise runs on a node without quorum, it does not change the published address.',
      'With cluster-manager = "native", supervise also starts, stops and promotes PostgreSQL on its host. ' +
        'With pacemaker-agent = "pgcm", supervise performs these actions when the cluster manager requests them. When supervise promotes ' +
        'PostgreSQL, it publishes the address of the new primary as soon as the promotion is recorded in etcd.',
      'supervise also serves the API that `pgcm failover` calls to pause clients and move the primary.',
      'If the cluster manager, etcd, PgBouncer or PostgreSQL fails, supervise keeps running, logs the problem and tries again.',
    ],
    statuses: daemon,
  },
  proxy: {
    summary: 'send the clients of a PgBouncer to the current primary',
    about: [
      "Runs beside each PgBouncer. Reads the address of the primary from etcd, writes it to PgBouncer's configuration and " +
        'reloads PgBouncer. If etcd is down or the published address is invalid, PgBouncer keeps its configuration.',
    ],
    statuses: daemon,
  },
  failover: {
    summary: 'move the primary to a standby without a failed query',
    aliases: ['switchover'],
    about: [
      'Checks all nodes and proxies, takes the failover lock, runs two checkpoints on the primary, and pauses the clients ' +
        'in every PgBouncer. Then it moves the primary, waits until the new primary accepts writes, and lets the clients ' +
        'continue on the new primary. Finally the old primary becomes a standby. Clients only notice one slow query.',
      'If a step fails before the primary has moved, pgcm first lets the clients continue on the old primary, and then ' +
        'undoes everything else. You can run the command on any machine that reaches etcd and the nodes, and ' +
        'has the permissions to do so. In a cluster that `pgcm init` has created, run it as root on a database host.',
      'Before the move begins, Ctrl-C (or SIGTERM, or closing the terminal) cancels the command and undoes everything. Once ' +
        'the move has begun, the command completes it before exiting, because a move must not stop half-way. A ' +
        'second Ctrl-C kills the command immediately. Paused clients then wait until the pause expires (option pause-expiry), or until you run ' +
        '`pgcm cleanup`.',
      'The pause has four phases, each with its own timeout. First, open transactions finish (pause-timeout). ' +
        'Next, pgcm asks the cluster manager for the move (timeout: 2 x pacemaker-timeout). Then the standby is promoted ' +
        '(promote-timeout). Finally, PgBouncer connects to the new primary (resume-timeout). The option pause-expiry ' +
        'limits the whole pause.',
    ],
    statuses: [
      ['0', 'success; with --dry-run: the failover would start'],
      ['1', 'an unexpected error'],
      usual[2],
      [
        '3',
        'refused because a check failed or another failover holds the lock. Nothing was changed. With --dry-run: the failover would be refused',
      ],
      ['4', 'failed and undone: clients continue on the old primary and saw no error'],
      [
        '5',
        'failed after the move had begun, or clients cannot use the new primary: the message describes the current state',
      ],
      ['6', 'finished or undone, but something is left to clean up: the message says what'],
      [interrupted[0], `${interrupted[1]} before the move: all changes were undone`],
    ],
  },
  cleanup: {
    summary: 'clean up after a failover command that died',
    about: [
      'If pgcm has asked the cluster manager to move the primary, this command withdraws that request. Then the command lets all paused ' +
        'clients continue on their current server. But if the request cannot be withdrawn, clients stay paused, because the ' +
        'primary might still move. The command also deletes what the dead failover left in etcd: its lock, and the key that tells ' +
        'the proxies to pause. The output has one line for each leftover.',
      'Without this command, the same clean-up happens automatically, but later: clients continue after the pause-expiry timeout, the ' +
        'lock expires after 10 s, and supervise cancels an abandoned move within a minute.',
      'You can run this command at any time, and repeat it. If a failover is still running, the command changes nothing ' +
        'and names the running failover.',
    ],
    statuses: [
      ['0', 'success: nothing is left to clean up'],
      ['1', 'an unexpected error'],
      usual[2],
      ['3', 'refused because a failover is running: nothing was changed'],
      ['6', 'something could not be cleaned up: the output says what, and why'],
      [interrupted[0], `${interrupted[1]}: run the command again`],
    ],
  },
  create: {
    summary: 'create the database of a cluster that you set up by hand',
    about: [
      'Requires cluster-manager = "native". Run this command on the first host, as the system user that owns the data of ' +
        'PostgreSQL. If the data directory (postgres-data-dir) is empty, the command runs initdb there. If a ' +
        'primary already runs in that directory, the command takes over this primary without a restart. After the command, start ' +
        '`pgcm supervise` on this host. From then on, supervise runs PostgreSQL.',
      'Skip this command on the other hosts. When `pgcm supervise` starts there and finds no data, it takes a base backup of the primary.',
    ],
    statuses: [
      ['0', 'success'],
      ['1', 'an unexpected error'],
      usual[2],
      ['3', 'refused: nothing was changed, and the message says what to do'],
      [interrupted[0], `${interrupted[1]}: run it again`],
    ],
  },
  maintenance: {
    summary: 'suspend or resume all automatic actions of pgcm',
    about: [
      'Requires cluster-manager = "native". After `pgcm maintenance on`, PostgreSQL keeps running on all members, but pgcm ' +
        'no longer starts, stops or promotes it. So you can restart PostgreSQL or change its settings by hand. If the primary ' +
        'fails during that time, there is no new primary until you run `pgcm maintenance off`.',
      'With a MEMBER, pgcm first moves the primary and the readers away from it, and then leaves only this member ' +
        'alone. The others still fail over.',
      'Without an argument, the command only prints whether maintenance is on.',
    ],
    statuses: operationStatuses,
  },
  ...operationTexts,
  ...recoveryTexts,
  ...databaseTexts,
  ...inspectTexts,
  adopt: {
    summary: 'replace a lost record of the members that may be promoted',
    about: [
      'This command is only for clusters in which pgcm runs PostgreSQL: with cluster-manager = "native", ' +
        "or with pgcm's own resource agent. To promote a member, pgcm needs a valid entitlement record in etcd. Use this command " +
        'if the record is missing, belongs to another cluster, or is outdated (a member has already seen a newer one). ' +
        'In a native cluster, also use it on a primary that you have promoted by hand: see docs/emergency-exit.md. ' +
        'Choose the member that should be the primary (NODE), and run `pgcm adopt NODE` on that member. The command creates a new record in which only NODE may be promoted, ' +
        'and prints what it found and wrote.',
      'NODE should be the most recent primary or its synchronous standby. Commits that NODE does not have are lost.',
      'With cluster-manager = "native", run the command as the system user postgres. Standbys can continue ' +
        'to run, but make sure that no other member runs as a primary.',
      "With pgcm's own resource agent, run the command as root. All other members must be down. pgcm " +
        'checks that the cluster manager has quorum, and that the cluster manager lists these members as stopped. pgcm also checks that no ' +
        'program answers on their PostgreSQL port. Start the other members once NODE is the primary. They ' +
        'will follow NODE.',
    ],
    statuses: [
      ['0', 'success; with --dry-run: the record would be written'],
      ['1', 'an unexpected error'],
      usual[2],
      ['3', 'refused: nothing was written, and the message says what to do'],
      [interrupted[0], `${interrupted[1]}: run the command again`],
    ],
  },
  status: {
    summary: 'show the members, the primary, the proxies, and what is wrong',
    about: [
      'Queries etcd and every Postgres node, and changes nothing. The first line is the verdict. If something is wrong, the next ' +
        'lines say whether clients can write, whether data is at risk, and whether a failover would work. Each cause comes with what to do next.',
      'On a terminal, the output has colours, unless the environment variable NO_COLOR is set.',
    ],
    statuses: [
      ['0', 'everything is fine'],
      ['1', 'something is wrong or could not be checked: the output says what'],
      usual[2],
      interrupted,
    ],
  },
  explain: {
    summary: 'say what a finding means, what it risks, and what to do',
    about: [
      'FINDING is a name from the line "Help" of `pgcm status`, or the name of an alert. Without one, the command lists all ' +
        'findings. It needs no cluster, no configuration and no root.',
    ],
    statuses: [usual[0], ['2', 'no such finding, or wrong options']],
  },
  history: {
    summary: 'show the last switchovers, failovers and operations',
    about: [
      'Shows finished and failed switchovers, the newest first. Each report has the old and the new primary, how long clients waited, the ' +
        'duration of each step, and errors. pgcm keeps the newest 100 reports in etcd. A native cluster also lists its failovers, repairs and operations.',
    ],
    statuses: [...usual, interrupted],
  },
  notify: {
    summary: 'send failovers and problems to a webhook',
    about: [
      "setup sends a test message in Slack's format to URL, and stores the URL if the receiver takes it. The cluster then " +
        'reports each failover, each lasting problem, and their end. It calls HEARTBEAT_URL about once a minute while all is well.',
      "To keep a URL out of the shell's history, give the absolute path of a file that has it. See docs/notifications.md.",
    ],
    statuses: [...usual, interrupted],
  },
  report: {
    summary: 'write an archive for a bug report, without secrets',
    about: [
      'Collects the status and the history of the cluster, and the versions, settings and recent logs of this host. Run it ' +
        'as root, on each host that is involved. The archive lists what could not be read.',
      'Passwords, keys, shell commands and SQL statements are left out. The names of hosts, roles and databases, and addresses, ' +
        'stay. pgcm sends the archive nowhere. Read it before you pass it on.',
    ],
    statuses: [...usual, interrupted],
  },
  'show-uri': {
    summary: 'print a connection URI that survives a move of the primary',
    about: [
      'For clients that do not use PgBouncer. Prints a libpq URI that lists all members of the cluster. libpq tries them in ' +
        'order until it finds a member with the role that you chose with --role. By default, the current primary comes first. With --role replica, the ' +
        'healthy standbys come first. The URI does not contain a password.',
      'With --endpoint pooled, session or read-only, the URI leads to PgBouncer instead. Without --endpoint, these three ' +
        'URIs are listed on stderr. stdout always has exactly one URI.',
    ],
    statuses: [...usual, interrupted],
  },
  'cluster-config': clusterConfigHelp,
  'show-config': {
    summary: 'print every option with its effective value, as TOML',
    about: [
      'Reads flags, environment variables and the configuration file, as the other commands do. Prints the result as a TOML ' +
        'file that you can pass to --config-file. The output describes each option, and leaves out passwords. `pgcm config show` does the same.',
      'This command accepts the options of all commands. `pgcm COMMAND --help` describes the options of one command. For the settings of PostgreSQL, run `pgcm config list`.',
    ],
  },
  version: {
    summary: 'print the version',
    about: [
      'Prints the version of pgcm on stdout, and the ID of its build on stderr. `pgcm --version` does the same.',
    ],
  },
};

/** For each command that takes a positional argument: the option in which the argument is stored. */
export const argumentOptions: Readonly<Partial<Record<Topic, OptionName>>> = {
  join: 'via',
  'move-in': 'via',
  report: 'report-file',
  vip: 'vip-address',
  adopt: 'node',
  remove: 'node',
  maintenance: 'maintenance-mode',
  'cluster-config': 'cluster-tool',
};

/** The commands that read further arguments themselves, and how the help shows these. */
export const argumentTexts: Readonly<Partial<Record<Topic, string>>> = {
  explain: '[FINDING...]',
  config: 'ACTION [ARGUMENT...]',
  member: '[list | set MEMBER NAME=VALUE...]',
  restart: '[MEMBER...]',
  rebuild: 'MEMBER',
  listen: '[ADDRESS...]',
  roles: '[HOST [ROLE...]]',
  database: 'ACTION [NAME...]',
  clients: '[FIELD=VALUE...]',
  logs: '[MEMBER...]',
  psql: '[ARGUMENT...]',
  certificates: '[list|clients|names NAME...|replace-ca]',
  'hand-over-port': 'FILE',
  'recover-data': 'ACTION',
  follow: 'ACTION',
  backup: 'ACTION [LOCATION]',
  maintenance: '[MEMBER]',
  operations: '[ID]',
  cancel: 'ID',
  import: 'ACTION [URI [DATABASE...]]',
  notify: '[show | setup URL [HEARTBEAT_URL] | test | off]',
};

export const topics = Object.keys(commandTexts) as readonly Topic[];

export const statusesOf = (topic: Topic): NonNullable<CommandText['statuses']> =>
  commandTexts[topic].statuses ?? usual;

/** The name of a command, followed by its aliases. */
export function namesOf(topic: Topic): readonly string[] {
  return [topic, ...(commandTexts[topic].aliases ?? [])];
}

export interface CommandWord {
  readonly name: string;
  readonly summary: string;
}

/** The words that start this command, each with one line about it. */
export function wordsFor(topic: Topic): readonly CommandWord[] {
  return namesOf(topic).map((name) => ({
    name,
    summary: name === topic ? commandTexts[topic].summary : `another name for ${topic}`,
  }));
}

export const commandList: readonly CommandWord[] = topics.flatMap(wordsFor);

export function topicNamed(word: string): Topic | undefined {
  return topics.find((topic) => namesOf(topic).includes(word));
}

/** One sentence for each alias of the command. */
export function aliasTexts(topic: Topic): readonly string[] {
  return (commandTexts[topic].aliases ?? []).map(
    (alias) => `\`pgcm ${alias}\` is another name for \`pgcm ${topic}\`.`,
  );
}
