// What each slow test is about. Such a test runs nearly all of pgcm, so its imports do not tell.
import { oneOf } from './stages.js';

export interface Subject {
  /** The word that selects it on the command line. */
  readonly name: string;
  /** The names of its slow test files, in any folder. A file has exactly one subject. */
  readonly tests: RegExp;
  /** The beginnings of the paths of its code. Subjects may share code. */
  readonly code: readonly string[];
}

function subject(
  name: string,
  tests: readonly string[],
  ...code: readonly (string | readonly string[])[]
): Subject {
  return { name, tests: oneOf(...tests), code: code.flat() };
}

function below(folder: string, names: string): readonly string[] {
  return names.split(' ').map((name) => `${folder}/${name}`);
}

const src = (names: string): readonly string[] => below('src', names);
const postgres = (names: string): readonly string[] => below('src/adapters/postgres', names);

export const subjects: readonly Subject[] = [
  subject(
    'simulation',
    ['plants|new-seeds'],
    src('member/ proxy/ daemons/ domain/cluster/ domain/replication/ domain/routing/ adapters/etcd/'),
    src(
      'adapters/pgbouncer/pausing/ operations/switchover/ operations/plan operations/runner operations/phases',
    ),
    'test/simulation/',
  ),
  subject(
    'failover',
    [
      'native|native-(crashes|hazards|logins|lost-slot|lost-wal|rebuild|network|reports|serving|settings|sort-order|starting|stuck|timelines|twin|without-etcd)',
      'regression-suite|torture|standby-lost|hanging-disk|slow-disks|far-apart|idle-and-busy|watchdog|dependencies',
      'idle-counts|diverged-standby|failover-slots|full-disk-names|names-lock|replication-manager|synchronous-names',
    ],
    src('member/ daemons/supervise/ daemons/identity/ domain/cluster/ domain/replication/ proxy/holding/'),
    src('domain/permits/member-data domain/permits/old-data operations/recovery/own-wal'),
    postgres('server data/ disk/ process/ promotion/ replication/ settings/ shutdown/ slots/ wal/'),
  ),
  subject(
    'postgresql',
    [
      'server-(?!archive|own-archive|first-rules).*|rewind-crashes|repair-power-cuts|huge-pages|audit-log|native-receiver-timeout',
      'postgres(-.*)?|disk-probe|wal-(disk|sectors)|login-probes|stop-postgres',
    ],
    postgres(
      'server files options client/ data/ disk/ process/ promotion/ replication/ settings/ shutdown/ slots/ wal/',
    ),
    src('cli/setup/stop-postgres'),
  ),
  subject(
    'switchover',
    ['switchover|many-switchovers|faults-.*|pausing|cleanup|app-host|native-(handover|preparation)'],
    src(
      'operations/switchover/ cli/switchover/ cli/app-host member/api/ member/act/handover member/act/promotion',
    ),
    src('adapters/pgbouncer/pausing/ adapters/etcd/stores/switchover/ proxy/holding/'),
    postgres('preparation/ promotion/ rehearsal/'),
  ),
  subject(
    'clients',
    [
      'containers|drivers|hold|hold-timeout|outputs|app-namespace|native-(databases|readers)|haproxy|reuseport|read-only(-endpoint)?',
      'pgbouncer-(?!backport).*|client-rules|console-users|password-change|pool-(limit|renewal|settings)|route-probe|relayed-.*|endpoint-parity|session-.*|template-defaults',
    ],
    src(
      'proxy/ relay adapters/relay/ domain/relay/ daemons/proxy/ domain/routing/ adapters/pgbouncer/ adapters/templates/ member/act/reader-drain',
    ),
    src(
      'member/publish/ setup/programs/bouncer setup/programs/endpoints setup/programs/listen cli/setup/listen',
    ),
    [
      'templates/pgbouncer',
      'templates/haproxy',
      'systemd/pgbouncer',
      'systemd/pgcm-pgbouncer',
      'systemd/pgcm-relay',
      'test/drivers/',
      'src/cli/database/',
      'src/adapters/postgres/databases/',
    ],
  ),
  subject('vip', ['vip'], src('setup/vip/ setup/programs/virtual-address cli/setup/vip'), 'systemd/pgcm-vip'),
  subject(
    'etcd',
    ['etcd-.*|native-two-clusters'],
    src('adapters/etcd/ operations/upkeep/etcd-health operations/upkeep/turns'),
  ),
  subject(
    'pacemaker',
    ['(agent|pacemaker)(-.*)?|docker-playground'],
    src('managers/pacemaker/ member/director member/act/'),
    ['agent/', 'docker/', 'templates/cluster.', 'systemd/pacemaker'],
  ),
  subject(
    'patroni',
    ['patroni(-.*)?|move-in'],
    src('managers/patroni/ setup/move/ setup/takeover/ cli/move/ domain/move/'),
    'systemd/patroni',
  ),
  subject(
    'operations',
    [
      'native-advice|native-operations(-faults)?|native-move-losses|native-restart-in-place|native-bad-page|native-size|native-machine|slow-queries',
    ],
    src('cli/operations/ domain/operations/ adapters/etcd/stores/operations/ member/act/orders'),
    below('src/operations', 'plan phases runner standstill restart-'),
    below('src/operations/kinds', 'configure maintain rebuild reload restart switchover'),
  ),
  subject(
    'backups',
    [
      'azure|backups|get-back-.*|native-get-back|break-in|extensions|object-storage|disk-layouts|restore-(prepared|safety|settings)|native-(archive|backup.*|from-backup|follower.*|refresh|restore.*)|second-site|clone-jobs',
      'server-(archive-.*|own-archive|first-rules)',
    ],
    src(
      'domain/permits/expiry domain/permits/trim-wal domain/permits/unarchived-wal domain/permits/kept-data',
    ),
    src(
      'cli/backup/ cli/get-back/ adapters/postgres/transfer/ domain/backup/ adapters/pgbackrest/ member/act/archive-wait member/duties/archive-standing',
    ),
    below('src/operations', 'backup/ restore/ get-back/ follower/ kinds/backup-setup kinds/restore'),
    postgres('archive/ data/'),
  ),
  subject(
    'major-upgrade',
    ['major-upgrade|native-upgrade.*'],
    src(
      'operations/upgrade/ operations/kinds/upgrade operations/switchover/upgrade-pause cli/operations/upgrade',
    ),
    src('member/act/upgrading setup/follow-version'),
  ),
  subject(
    'import',
    ['(native-)?import(-.*)?'],
    src(
      'domain/permits/import- operations/import/ operations/kinds/import operations/switchover/upgrade-pause cli/operations/import',
    ),
    src(
      'domain/operations/import adapters/etcd/stores/operations/import- adapters/pgbouncer/detour proxy/routing/detour-feed',
    ),
  ),
  subject(
    'recovery',
    ['recover|recovery-wal|emergency-exit|lost-hosts|journey-disaster'],
    src('operations/recovery/ cli/recovery/ domain/replication/recovery'),
    below('src/daemons', 'recovery-contact proxy/recovery supervise/recovery supervise/lost-host'),
  ),
  subject(
    'setup',
    [
      'install|own-kernel|arm64|ipv6|rpm-hosts|units|journey-first-day|journey-changes|journey-company|manual|round-trip|native-takeover|move-configuration|(join|leave|remove|setup)-.*',
    ],
    src('setup/ cli/setup/'),
    'systemd/',
  ),
  subject(
    'certificates-and-api',
    ['certificates|certificate-reload|site-certificate|renew|cli-tls|grpc-limits'],
    src(
      'setup/certificates/ operations/upkeep/ cli/setup/certificates cli/setup/site-certificate cli/setup/renew adapters/grpc/',
    ),
    'proto/',
  ),
  subject(
    'updates',
    ['upgrade|first-package|debian-upgrade|os-updates|newest|journey-updates'],
    src(
      'setup/update/ setup/debian/ setup/packaging/ setup/rhel/ setup/versions operations/upkeep/ cli/setup/hand-over cli/setup/update-setup',
    ),
    src('domain/operations/jobs domain/checks/versions cli/operations/cancel'),
    postgres('process/program-copy'),
    ['package/', 'systemd/', 'templates/released/', 'templates/policy-rc.d'],
  ),
  subject(
    'packages',
    ['package|package-rpm|npm-package|lintian|pgbouncer-backport|bad-pgbouncer|apt-repository|ansible'],
    'package/',
    'scripts/package/',
    'scripts/manual/files',
    'ansible/',
  ),
  subject('manual', ['manual-site'], 'site/', 'scripts/manual/'),
  subject(
    'status',
    [
      'status|native-cures|cures-.*|journey-runbooks|native-(status|observe)|(native-)?notify|mistakes(-routine)?|many-databases|http|(monitoring|web)-.*',
    ],
    src(
      'checks/ domain/checks/ cli/status/ cli/inspect/ cli/report/ notify/ web/ daemons/http adapters/telemetry/ member/metrics/ proxy/metrics',
    ),
    postgres('checkup/ rehearsal/'),
    'monitoring/',
  ),
  subject('tools', ['(playground|hosts|init)(-.*)?|bench-.*'], 'playground/', 'docker/', 'bench/', 'demo/'),
];

export function isCodeOf({ code }: Subject, file: string): boolean {
  return code.some((start) => file.startsWith(start));
}

/** Code that all subjects use, such as src/util/. A change of it selects every file of the gate that uses it. */
export function isShared(file: string): boolean {
  return !subjects.some((one) => isCodeOf(one, file));
}
