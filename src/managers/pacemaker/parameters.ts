/** The pgcm options that used to be parameters of the Pacemaker resource. */
export interface AgentSettings {
  readonly 'cluster-members': readonly string[];
  readonly 'etcd-endpoints': readonly string[];
  readonly 'etcd-namespace': string;
  readonly 'etcd-tls-ca': string;
  readonly 'etcd-tls-cert': string;
  readonly 'etcd-tls-key': string;
  readonly 'etcd-user': string;
  readonly 'postgres-data-dir': string;
  readonly 'postgres-config-file': string;
  readonly 'postgres-bin-dir': string;
  readonly 'postgres-port': number;
  readonly 'postgres-socket-dir': string;
  readonly 'postgres-log-file': string;
  readonly 'standby-user': string;
  readonly 'standby-conninfo': string;
  readonly 'agent-state-dir': string;
  readonly 'sync-mode': string;
}

/**
 * Maps parameters of the Pacemaker resource to the pgcm options that have replaced them. An old Pacemaker configuration
 * may still set these parameters, but each value must match the corresponding option.
 */
const options: Readonly<Record<string, keyof AgentSettings>> = {
  pgdata: 'postgres-data-dir',
  node_list: 'cluster-members',
  etcd_endpoints: 'etcd-endpoints',
  etcd_namespace: 'etcd-namespace',
  etcd_cacert: 'etcd-tls-ca',
  etcd_cert: 'etcd-tls-cert',
  etcd_key: 'etcd-tls-key',
  config: 'postgres-config-file',
  bindir: 'postgres-bin-dir',
  pgport: 'postgres-port',
  socketdir: 'postgres-socket-dir',
  logfile: 'postgres-log-file',
  repuser: 'standby-user',
  conninfo_opt: 'standby-conninfo',
  statedir: 'agent-state-dir',
  sync_mode: 'sync-mode',
};

/** The name of the resource parameter that must match an option. */
export function parameterOf(option: keyof AgentSettings): string {
  return Object.keys(options).find((name) => options[name] === option) ?? option;
}

/**
 * Describes conflicts between the resource parameters and this host's pgcm options. Returns undefined if there are
 * none.
 */
export function parameterConflicts(
  settings: AgentSettings,
  parameters: Readonly<Record<string, string>>,
): string | undefined {
  const found = Object.entries(parameters).flatMap(([name, value]) => {
    const option = options[name];
    if (option === undefined || value === '') return [];
    const own = settings[option];
    const wanted = typeof own === 'object' ? own : [String(own)];
    if (isSame(value.split(typeof own === 'object' ? /[\s,]+/ : '\n'), wanted)) return [];
    return [
      `the resource parameter ${name} is ${value}, but the pgcm option ${option} is ${wanted.join(' ') || 'not set'}`,
    ];
  });
  if (parameters['etcd_user_file'] && settings['etcd-user'] === '') {
    found.push('the resource parameter etcd_user_file is set, but the pgcm option etcd-user is not set');
  }
  if (found.length === 0) return undefined;
  return (
    `${found.join('; ')}. pgcm uses its own options, not the resource parameters. If an option is wrong, ` +
    'correct it on this host, and restart pgcm supervise. If a parameter is wrong, correct the resource in Pacemaker'
  );
}

function isSame(one: readonly string[], other: readonly string[]): boolean {
  const normal = (all: readonly string[]): string =>
    all
      .map((value) => value.replace(/^http:\/\//, '').replace(/\/+$/, ''))
      .sort()
      .join(' ');
  return normal(one) === normal(other);
}
