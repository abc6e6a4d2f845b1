import { quote } from '../../address.js';
import type { AccessRule, ConfigError, RemoteLogin } from '../../checks/checkup.js';
import { findings } from '../catalogue.js';
import { adviceForReadOnly } from '../members/findings.js';
import type { ForeignText } from '../problem.js';
import { RELOAD, RESTART_PENDING, some, type Names } from './phrases.js';

/** The members, by their value. `undefined` stands for the default. */
export type MembersByValue = readonly (readonly [value: string | undefined, members: Names])[];

/** Such as `8MB for pg01; 4MB for pg02, pg03`. */
const spread = (groups: MembersByValue): string =>
  groups.map(([value = 'the default', members]) => `${value || "''"} for ${members.join(', ')}`).join('; ');

const consequences = {
  reload: 'PostgreSQL ignores every reload, and would not start again',
  start: 'PostgreSQL would not start again',
  serving: 'After its next start, other hosts could not connect to PostgreSQL',
  none: 'PostgreSQL ignores this file',
} as const;

const describeLogin = ({ user, database, address }: RemoteLogin): string =>
  `${user} from ${address} ${database === '' ? 'for replication' : `to the database ${database}`}`;

/** A checkup has no options of rules, so this shows no password. */
function describeRule(rule: AccessRule | undefined): string {
  if (rule === undefined) return 'no further rule';
  const { type, databases, users, address, netmask, method } = rule;
  return quote(
    [type, databases.join(), users.join(), address, netmask, method].filter(Boolean).join(' '),
    200,
  );
}

const SET_ONE_VALUE = `unless this is intended, set one value on all members, and run there: ${RELOAD}`;

type Differing = { name: string; groups: MembersByValue; isFuture: boolean };

/** `assignment` is a word for a shell. `file` is set if the value is hidden. ALTER SYSTEM has another value on the `resets`. */
type SettingCure = {
  source: string;
  assignment: string;
  file: string | undefined;
  needsRestart: boolean;
  resets: Names;
};

const differs = ({ name, groups, isFuture }: Differing): string =>
  `the setting ${name} differs${isFuture ? ' in the files, and is not in effect yet' : ''}: ${spread(groups)}`;

function setForAll({
  name,
  source,
  assignment,
  file,
  needsRestart,
  resets,
}: Differing & SettingCure): string {
  const reset = resets.length === 0 ? '' : `run on ${resets.join(', ')}: ALTER SYSTEM RESET ${name}. Then `;
  return `to give all members the value of ${source}${file === undefined ? '' : `, which is in ${file}`}, ${reset}run: pgcm config set ${assignment}${needsRestart ? ' --restart' : ''}`;
}

const MOST_PLACES = 10;

/** The configuration of a member, and how it differs from that of the others. */
// prettier-ignore
export const configuration = findings({
  'config-error': { 'config-file-error': (v: Omit<ConfigError, 'message'> & { error: ForeignText }) => [`error in ${v.file || 'the configuration'}${v.line > 0 ? `, line ${v.line}` : ''}: ${v.error.text}. ${consequences[v.prevents]}`,
    `correct the file, then run there: ${RELOAD}`] },
  'read-only': { 'standby-read-only': (v: { isInSpec: boolean }) => ['as the primary, this member would refuse writes, because default_transaction_read_only is on',
    adviceForReadOnly(v.isInSpec)] },
  'pending-restart': {
    'setting-needs-restart': (v: { settings: Names; isNative: boolean; runsPostgres: boolean; isResting: boolean }, member) => [`PostgreSQL must be restarted to use the new value of ${v.settings.join(', ')}`,
      v.isNative ? `${v.isResting ? `run: pgcm maintenance off ${member}. Then ` : ''}${RESTART_PENDING}`
        : `on the primary, first run: pgcm failover; to restart a standby, ${v.runsPostgres ? 'stop it with pg_ctl stop, and it is started again' : 'use the cluster manager'}`],
    'shared-buffers-reduced': (v: { isNative: boolean }) => ['shared_buffers was too large for the memory of this host, so pgcm has started PostgreSQL with less',
      v.isNative ? `add memory, and ${RESTART_PENDING}. Or, to size the settings for the memory that the hosts have, run: pgcm config tune --restart` : 'add memory, or lower the value, as pgcm config tune does. Then restart this member'],
    'setting-held-for-standby': (v: { settings: Names; isNative: boolean }) => [`the configured value of ${v.settings.join(', ')} is not in effect yet: pgcm has started PostgreSQL with the value that a standby needs`,
      v.isNative ? RESTART_PENDING : 'see docs/settings.md'],
  },
  'huge-pages': { 'huge-pages-missing': (v: { pages: number }) => ['PostgreSQL has large buffers but no huge pages, so its processes exit slowly, and a switchover pauses longer',
    `put vm.nr_hugepages = ${v.pages} into /etc/sysctl.d/60-postgresql.conf, and reboot this host. See "Huge pages" in docs/settings.md`] },
  'builds-differ': { 'pgcm-builds-differ': (v: { groups: MembersByValue }) => [`the members run different builds of pgcm: ${spread(v.groups)}`,
    'finish the upgrade; to see what is installed, run on each host: pgcm version'] },
  'settings-differ': {
    'option-differs': (v: { name: string; groups: MembersByValue }) => [`pgcm's option ${v.name} differs: ${spread(v.groups)}`,
      "set one value in pgcm's configuration on all members, and run there: systemctl restart pgcm-supervise"],
    'setting-differs': (v: Differing) => [differs(v), SET_ONE_VALUE],
    'setting-differs-outside-spec': (v: Differing & SettingCure) => [differs(v), setForAll(v)],
    'setting-awaits-maintenance': (v: Differing & { resting: Names }) => [`${differs(v)}. A member in maintenance gets no change from pgcm config`,
      `run: ${v.resting.map((member) => `pgcm maintenance off ${member}`).join('; ')}`],
    'setting-not-loaded': (v: Differing) => [differs(v), 'pgcm config sets it, so wait a moment. If this stays, run: pgcm reload'],
    'more-settings-differ': (v: { names: Names }) => [`these settings differ, too: ${v.names.join(', ')}`, SET_ONE_VALUE],
  },
  'weak-commit': { 'synchronous-commit-weak': ({ places }: { places: Names }) => [`synchronous_commit is ${some(places, MOST_PLACES, ', and in')}${places.length > MOST_PLACES ? ' places' : ''}: a failover can lose such commits`,
    'unless this is intended, set it to on with ALTER SYSTEM, ALTER ROLE or ALTER DATABASE'] },
  'hba-differs': { 'hba-file-differs': (v: { primary: string; own: AccessRule | undefined; wanted: AccessRule | undefined }) => [`pg_hba.conf differs from that of the primary ${v.primary}: it has ${describeRule(v.own)} where that has ${describeRule(v.wanted)}`,
    `unless this is intended, compare the file with that of ${v.primary}, then run there: ${RELOAD}`] },
  'hba-refuses': { 'hba-would-refuse': (v: { primary: string; logins: readonly RemoteLogin[] }) => [`as the primary, this member would refuse these logins because of its pg_hba.conf: ${some(v.logins.map(describeLogin), 3, ', and')}`,
    `compare the file with that of ${v.primary}, then run there: ${RELOAD}`] },
});
