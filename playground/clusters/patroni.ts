import { lookTimeoutMs, offline, parseObject, type ClusterKind, type ClusterView } from './kind.js';

/**
 * A cluster that runs Patroni and etcd on the Postgres nodes. The daemons of pgcm run only on the application hosts.
 */
export const patroni: ClusterKind = {
  apps: 2,
  fences: false,
  daemons: { supervise: ['app'], proxy: ['app'] },
  async look(playground, node) {
    const urls = ['cluster', 'config'].map((page) => `http://${node}:8008/${page}`);
    const argv = ['curl', '--silent', '--max-time', '5', '--write-out', '\\n', ...urls];
    const { stdout } = await playground.exec(node, argv, { timeoutMs: lookTimeoutMs });
    return readPatroni(stdout);
  },
  missing(view, nodes) {
    if (!view.quorum) return 'Patroni and etcd to start';
    if (view.primary === undefined) return 'Patroni to choose a leader';
    const missing = offline(view, nodes);
    return missing.length > 0 ? `PostgreSQL to start on ${missing.join(', ')}` : undefined;
  },
};

interface PatroniMember {
  readonly name: string;
  readonly role: string;
  readonly state: string;
}

/**
 * Parses Patroni's responses to GET /cluster and GET /config. Each response is one line of `text`. If the text is not
 * JSON, returns a cluster with no quorum and no nodes.
 */
export function readPatroni(text: string): ClusterView {
  const [cluster, config] = text.split('\n').map(parseObject);
  const members = (cluster?.['members'] ?? []) as readonly PatroniMember[];
  // Before Patroni 3.0.4, the state of every working standby is "running". From 3.0.4 on, a standby that streams has
  // the state "streaming". A standby "in archive recovery" does not stream, so it does not count as online.
  const online = members.filter(({ state }) => ['running', 'streaming'].includes(state));
  const named = (match: (member: PatroniMember) => boolean): string[] =>
    online.filter(match).map(({ name }) => name);
  // synchronous_mode is true or false. Since Patroni 4.0, it can also be "quorum".
  const synchronous = Boolean(config?.['synchronous_mode']);
  return {
    quorum: cluster !== undefined,
    online: named(() => true),
    primary: named(({ role }) => role === 'leader')[0],
    standbys: named(({ role }) => role !== 'leader'),
    promotable: named(
      ({ role }) => /^(sync|quorum)_standby$/.test(role) || (!synchronous && role === 'replica'),
    ),
    synchronous,
  };
}
