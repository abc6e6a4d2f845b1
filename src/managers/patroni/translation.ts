import { z } from 'zod';
import type { FormerCluster, FormerMember } from '../../domain/move/former-manager.js';
import { canonicalHost } from '../../domain/address.js';
import { oneLine } from '../../domain/one-line.js';
import { MAX_PRIORITY, MEMBER_DEFAULTS } from '../../domain/operations/spec.js';
import { MEMBER_NAME, slotOf } from '../../domain/replication/entitlement.js';
import { MAX_STANDBYS } from '../../domain/replication/synchronous-names.js';
import { platform } from '../../util/this-platform.js';

/** Turns Patroni's configuration into pgcm's terms. A key that is in none of the tables below is listed as a loss. */

const section = z.record(z.string(), z.unknown());

type Section = z.infer<typeof section>;

export const patroniFacts = z.object({
  /** The configuration file of this member, with the environment. */
  local: section,
  /** The configuration in the DCS. */
  shared: section,
  system: z.string().nullable(),
  leader: z.string().nullable(),
  isSwitching: z.boolean(),
  members: z.array(z.object({ name: z.string(), data: section })),
});

export type PatroniFacts = z.infer<typeof patroniFacts>;

const sectionOf = (value: unknown): Section => section.safeParse(value).data ?? {};
const textOf = (value: unknown): string =>
  typeof value === 'string' || typeof value === 'number' ? String(value) : '';
const isOn = (value: unknown): boolean => value === true || /^(on|true|yes|1|quorum)$/i.test(textOf(value));

/** Patroni treats an empty section like a missing one. */
const keysOf = (values: Section): readonly string[] =>
  Object.keys(values).filter(
    (key) => !['null', 'false', '""', '{}', '[]'].includes(JSON.stringify(values[key] ?? null)),
  );

const TIMEOUTS = [
  ...['ttl', 'loop_wait', 'retry_timeout', 'primary_start_timeout', 'master_start_timeout'],
  ...['primary_stop_timeout', 'master_stop_timeout'],
];

/** These are translated below, matter only to Patroni itself, or name something that pgcm always does. */
const COVERED = new Set([
  ...TIMEOUTS,
  ...['scope', 'name', 'namespace', 'log', 'ctl', 'bootstrap', 'restapi', 'tags', 'pause', 'postgresql'],
  ...['etcd', 'etcd3', 'consul', 'zookeeper', 'exhibitor', 'kubernetes', 'raft', 'standby_cluster', 'citus'],
  ...['synchronous_mode', 'synchronous_mode_strict', 'synchronous_node_count', 'maximum_lag_on_failover'],
  ...['check_timeline', 'max_timelines_history', 'ignore_slots', 'failsafe_mode'],
  ...[
    ...[
      'listen',
      'connect_address',
      'data_dir',
      'config_dir',
      'bin_dir',
      'pgpass',
      'authentication',
      'database',
    ],
    ...['parameters', 'pg_hba', 'pg_ident', 'recovery_conf', 'custom_conf', 'pg_ctl_timeout', 'basebackup'],
    ...['use_unix_socket', 'use_unix_socket_repl', 'use_slots', 'use_pg_rewind'],
    ...['remove_data_directory_on_rewind_failure', 'remove_data_directory_on_diverged_timelines'],
  ].map((key) => `postgresql.${key}`),
]);

const OWN_COPIES = 'pgcm creates a standby with pg_basebackup, or from its own backups';

const ADVICE: Readonly<Record<string, string>> = {
  watchdog: 'pgcm uses none. An old primary acknowledges no commit once a standby has been promoted',
  slots:
    'pgcm neither creates nor advances these slots, and their copies on the standbys hold back WAL and VACUUM. Drop those copies, and see docs/logical-replication.md',
  'postgresql.callbacks': 'pgcm runs none of these programs. To act on a new primary, see docs/outputs.md',
  'postgresql.pre_promote': 'pgcm does not run this program',
  'postgresql.before_stop': 'pgcm does not run this program',
  'postgresql.create_replica_methods': OWN_COPIES,
  'postgresql.create_replica_method': OWN_COPIES,
};

const TRANSLATED_TAGS = ['nofailover', 'failover_priority', 'nosync', 'noloadbalance'];

const TAG_ADVICE: Readonly<Record<string, string>> = {
  replicatefrom: 'every standby streams from the primary',
  nostream: 'every standby streams from the primary',
  clonefrom: OWN_COPIES,
};

const STANDBY_SETTINGS = [
  'restore_command',
  'archive_cleanup_command',
  'recovery_end_command',
  'recovery_min_apply_delay',
];

export function translate(state: PatroniFacts): FormerCluster {
  const { local, shared } = state;
  // As in Patroni, a key of the file replaces the whole key of the DCS.
  const postgres = { ...sectionOf(shared['postgresql']), ...sectionOf(local['postgresql']) };
  const isSync = isOn(shared['synchronous_mode']);
  const count = isSync ? Number(shared['synchronous_node_count'] ?? 1) : 1;
  const dataDirectory = textOf(postgres['data_dir']);
  const recovery = sectionOf(postgres['recovery_conf']);
  const cluster = {
    name: textOf(local['scope']),
    system: state.system ?? '',
    self: textOf(local['name']),
    dataDirectory,
    configFile: `${textOf(postgres['config_dir']) || dataDirectory}/postgresql.conf`,
    leader: state.leader ?? undefined,
    isPaused: isOn(shared['pause']),
    members: state.members.map(memberOf).sort((a, b) => (a.name < b.name ? -1 : 1)),
    syncStandbys: Math.min(MAX_STANDBYS, Math.max(1, Math.floor(count) || 1)),
    isStrict: isSync && isOn(shared['synchronous_mode_strict']),
    standbySettings: Object.fromEntries(
      STANDBY_SETTINGS.map((name) => [name, textOf(recovery[name])] as const).filter(
        ([, value]) => value !== '',
      ),
    ),
  };
  return {
    ...cluster,
    obstacles: obstaclesIn(state, postgres).map(oneLine),
    translations: translationsOf(cluster, isSync).map(oneLine),
    losses: lossesIn(state, postgres).map(oneLine),
  };
}

function urlOf(data: Section): URL | undefined {
  const text = textOf(data['conn_url']);
  return URL.canParse(text) ? new URL(text) : undefined;
}

function memberOf({ name, data }: PatroniFacts['members'][number]): FormerMember {
  const tags = sectionOf(data['tags']);
  const rank = Number(tags['failover_priority'] ?? 1);
  // Only a synchronous standby is promoted, so `nosync` rules out both.
  const isExcluded = Boolean(tags['nofailover']) || Boolean(tags['nosync']) || rank <= 0;
  // Patroni's default is 1.
  const priority = Math.min(MAX_PRIORITY, MEMBER_DEFAULTS.priority + (Math.floor(rank) || 1) - 1);
  return {
    name,
    host: canonicalHost(urlOf(data)?.hostname ?? ''),
    priority: isExcluded ? 0 : priority,
    readers: !tags['noloadbalance'],
  };
}

function translationsOf(
  cluster: Pick<FormerCluster, 'syncStandbys' | 'isStrict' | 'standbySettings'>,
  isSync: boolean,
): readonly string[] {
  const { syncStandbys, isStrict, standbySettings } = cluster;
  return [
    'postgresql.parameters, pg_hba and pg_ident stay in the files that Patroni has written. From now on, edit those, or use pgcm config',
    ...Object.keys(standbySettings).map(
      (name) => `postgresql.recovery_conf.${name} goes into postgresql.conf, also on the primary`,
    ),
    isSync
      ? `synchronous_mode becomes sync-standbys=${syncStandbys}`
      : 'replication is asynchronous now. With pgcm, each commit waits for one standby, and takes that much longer',
    ...(isStrict
      ? ['synchronous_mode_strict becomes sync-mode=strict, when the last standby has joined']
      : []),
    'ttl, the other timeouts and maximum_lag_on_failover end. pgcm has shorter timeouts, and promotes only a standby with every acknowledged commit',
  ];
}

function lossesIn({ local, shared, members }: PatroniFacts, postgres: Section): readonly string[] {
  const methods = [postgres['create_replica_methods'], postgres['create_replica_method']].flat();
  const keys = [
    ...keysOf({ ...shared, ...local }).filter(
      (key) => key !== 'watchdog' || !/^(off|false)$/.test(String(sectionOf(local[key])['mode'])),
    ),
    ...keysOf(postgres)
      .filter((key) => !methods.includes(key))
      .map((key) => `postgresql.${key}`),
  ];
  const withAdvice = (what: string, advice: typeof ADVICE, key: string): string =>
    Object.hasOwn(advice, key) ? `${what}: ${advice[key] ?? ''}` : what;
  return [
    "restapi, and the leader key: whatever asks them, such as HAProxy or vip-manager, finds no member once Patroni has stopped. For pgcm's health checks, see docs/monitoring.md",
    ...keys.filter((key) => !COVERED.has(key)).map((key) => withAdvice(key, ADVICE, key)),
    ...members.flatMap(({ name, data }) =>
      keysOf(sectionOf(data['tags']))
        .filter((tag) => !TRANSLATED_TAGS.includes(tag))
        .map((tag) => withAdvice(`the tag ${tag} of ${name}`, TAG_ADVICE, tag)),
    ),
  ];
}

function obstaclesIn(
  { local, shared, members, isSwitching }: PatroniFacts,
  postgres: Section,
): readonly string[] {
  const where = (
    test: (data: Section, name: string) => boolean,
    say: (names: string) => string,
  ): readonly string[] => {
    const names = members.filter(({ name, data }) => test(data, name)).map(({ name }) => name);
    return names.length === 0 ? [] : [say(names.join(', '))];
  };
  const when = (condition: boolean, text: string): readonly string[] => (condition ? [text] : []);
  const programs = textOf(postgres['bin_dir']);
  const usual = `${platform.postgresRoot('N')}/bin`;
  const superuser = textOf(sectionOf(sectionOf(postgres['authentication'])['superuser'])['username']);
  return [
    ...when(keysOf(shared).includes('standby_cluster'), 'this is a standby cluster, which pgcm cannot run'),
    ...when(keysOf(local).includes('citus'), 'this cluster is part of Citus, which pgcm cannot run'),
    ...when(
      isSwitching,
      'a switchover is under way or scheduled. Wait for it, or run: patronictl flush CLUSTER switchover',
    ),
    ...where(
      (data) => !['running', 'streaming'].includes(textOf(data['state'])),
      (names) => `PostgreSQL does not run on ${names}. See: patronictl list`,
    ),
    ...where(
      (data) => Boolean(data['pending_restart']) || Boolean(data['scheduled_restart']),
      (names) =>
        `a restart is pending or scheduled on ${names}, and the move must not change a setting by the way. Restart first: patronictl restart`,
    ),
    ...where(
      (_, name) =>
        !MEMBER_NAME.test(name) ||
        members.some((other) => other.name !== name && slotOf(other.name) === slotOf(name)),
      (names) =>
        `pgcm cannot use the names ${names}. Use only letters, digits, dots, underscores and hyphens, and let names differ in a letter or digit`,
    ),
    ...when(
      new Set(members.map(({ data }) => urlOf(data)?.port)).size > 1,
      'the members have different ports, and pgcm needs the same on all. Change postgresql.listen and postgresql.connect_address',
    ),
    ...when(
      programs !== '' && programs.replace(/\d+/, 'N').replace(/\/$/, '') !== usual,
      `postgresql.bin_dir is ${programs}, but pgcm runs the binaries in ${usual}`,
    ),
    ...when(
      superuser !== '' && superuser !== 'postgres',
      `the superuser is ${superuser}, but pgcm needs the name postgres`,
    ),
  ];
}

const HEADER = [
  '# Do not edit this file manually!',
  '# It will be overwritten by Patroni!',
  '# recovery.conf',
];

/** pgcm keeps these three settings in postgresql.auto.conf. An old value here would come back after `pgcm leave`. */
export function withoutPatroniLines(text: string): string {
  const isOwn = (line: string): boolean =>
    HEADER.includes(line.trim()) ||
    /^(synchronous_standby_names|primary_conninfo|primary_slot_name) = /.test(line);
  return text
    .split(/(?<=\n)/)
    .filter((line) => !isOwn(line))
    .join('');
}
