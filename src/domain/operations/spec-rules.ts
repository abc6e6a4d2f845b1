import { quote } from '../address.js';
import type { Spec } from './spec.js';
import { mistakesInPools } from './spec-pools.js';
import { isSealed } from './spec-secrets.js';

export const SETTING_NAME = /^[a-z_][a-z0-9_]{0,62}(\.[a-z_][a-z0-9_]{0,62}){0,3}$/;

/** A standby needs at least the primary's value of each of these. */
const LIMITS = /^max_(connections|worker_processes|wal_senders|prepared_transactions|locks_per_transaction)$/;

const KEPT_OUT: readonly (readonly [names: RegExp, why: string])[] = [
  [
    /^(synchronous_standby_names|primary_(conninfo|slot_name)|recovery_target.*|promote_trigger_file|allow_alter_system|pgcm\..*)$/,
    'pgcm sets it itself',
  ],
  [
    /^(fsync|full_page_writes|wal_log_hints|hot_standby|restart_after_crash)$/,
    'pgcm needs its own value, so that a failover is safe',
  ],
  [
    /^wal_sender_timeout$/,
    "pgcm needs its own value, so that a failover is safe. A subscriber can have another: ALTER ROLE its_role SET wal_sender_timeout = '60s'",
  ],
  [
    /^(data_directory|(config|hba|ident|external_pid)_file|port|listen_addresses|unix_socket_.*|ssl|ssl_(cert|key)_file)$/,
    "it decides how pgcm finds and reaches PostgreSQL. Change it in each host's own files",
  ],
  [/^include(_if_exists|_dir)?$/, 'it is no setting'],
];

/** The mistakes in a spec that PostgreSQL itself would accept, or that must not reach its files. */
export function mistakesIn(spec: Spec, members: readonly string[]): readonly string[] {
  const all = [spec.settings, ...spec.members.map(({ settings }) => settings)].flatMap((one) =>
    Object.entries(one),
  );
  const limits = spec.members.flatMap(({ settings }) =>
    Object.keys(settings).filter((name) => LIMITS.test(name)),
  );
  return [
    ...all.flatMap(([name, value]) => mistakeInSetting(name, value, members.length) ?? []),
    ...limits.map(
      (name) => `${name} must be the same on all members, because a standby needs the primary's value`,
    ),
    ...all.flatMap(([name]) =>
      spec.backup?.isOn === true && /^archive_(mode|command|library)$/.test(name)
        ? `${name} cannot be set while pgcm makes backups. To stop them, run: pgcm backup off`
        : [],
    ),
    ...spec.hba.flatMap((rule) => mistakeInRule(rule) ?? []),
    ...mistakesInPools(spec.pools),
  ];
}

function mistakeInSetting(name: string, value: string, members: number): string | undefined {
  if (!SETTING_NAME.test(name)) return `${quote(name)} is not the name of a setting`;
  const why = KEPT_OUT.find(([names]) => names.test(name))?.[1];
  if (why !== undefined) return `${name} cannot be set here: ${why}`;
  if (/[\0\n\r]/.test(value)) return `the value of ${name} must be one line`;
  if (name === 'wal_level' && value.toLowerCase() === 'minimal')
    return 'wal_level = minimal allows no standby';
  // Each standby needs one of each, and another one while it copies the data.
  const needed = 2 * members;
  const isScarce = ['max_wal_senders', 'max_replication_slots'].includes(name) && Number(value) < needed;
  return isScarce ? `${name} must be at least ${needed} in a cluster of ${members}` : undefined;
}

function mistakeInRule(rule: string): string | undefined {
  if (/[\0\n\r]|\\\s*$/.test(rule)) return `the rule ${quote(rule)} must be one line`;
  if (isSealed(rule) || /^(local|host|hostssl|hostnossl|hostgssenc|hostnogssenc)\s/.test(rule))
    return undefined;
  return `${quote(rule)} is no rule for pg_hba.conf. A rule looks like: hostssl DATABASE ROLE 10.0.0.0/24 scram-sha-256`;
}
